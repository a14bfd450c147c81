import type { Action } from "./actions";
import { messageOf } from "./api";

/** Runs actions, and holds the question before one and the word after it. Both outlive the button. */
class Doing {
  question = $state.raw<{ action: Action; answer: (yes: boolean) => void }>();
  outcome = $state.raw<{ text: string; failed: boolean }>();

  /** Reports whether the action has worked. */
  async run(action: Action): Promise<boolean> {
    if (action.warning) {
      const yes = await new Promise<boolean>((answer) => (this.question = { action, answer }));
      this.question = undefined;
      if (!yes) return false;
    }
    try {
      await action.run();
    } catch (error) {
      this.outcome = { text: `${action.label} (${action.object}) failed: ${messageOf(error)}`, failed: true };
      return false;
    }
    if (document.activeElement === document.body) document.querySelector("main")?.focus({ preventScroll: true }); // its button has gone
    const outcome = (this.outcome = { text: action.done, failed: false });
    setTimeout(() => this.outcome === outcome && (this.outcome = undefined), 6000);
    return true;
  }
}

export const doing = new Doing();
