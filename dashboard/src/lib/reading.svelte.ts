import { untrack } from "svelte";
import { messageOf } from "./api";

/**
 * An answer of the API that a component shows. It is read at once, and again when what `after`
 * touches has changed, with a pause between two reads. Make it while the component is set up.
 */
export class Reading<T> {
  value = $state.raw<T>();
  problem = $state("");

  constructor(read: (signal: AbortSignal) => Promise<T>, after: () => unknown, pause = 1000) {
    const end = new AbortController();
    let [busy, wanted] = [false, false];
    const run = async () => {
      for (busy = true; wanted && !end.signal.aborted; ) {
        wanted = false;
        try {
          [this.value, this.problem] = [await read(AbortSignal.any([end.signal, AbortSignal.timeout(15000)])), ""];
        } catch (error) {
          this.problem = messageOf(error);
        }
        await new Promise((done) => setTimeout(done, pause));
      }
      busy = false;
    };
    $effect(() => {
      after();
      wanted = true;
      if (!busy) void untrack(run);
    });
    $effect(() => () => end.abort());
  }
}
