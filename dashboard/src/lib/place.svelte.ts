import { query } from "./api";
import { nameOf } from "./instance";
import type { Ref } from "./types";

/** Where the reader is. It lives in the URL's fragment, so that every view and filter has a link. */
class Place {
  #hash = $state(location.hash);
  #url = $derived(new URL("http://here/" + this.#hash.replace(/^#\/*/, "")));
  screen = $derived(this.#url.pathname.split("/")[1] ?? "");
  object = $derived((this.#url.pathname.split("/")[2] ?? "").replace(/%3A/i, ":"));

  constructor() {
    addEventListener("hashchange", () => (this.#hash = location.hash));
  }

  get(name: string): string {
    return this.#url.searchParams.get(name) ?? "";
  }

  /** Changes parameters without a new entry in the browser's history. */
  set(values: Record<string, string>) {
    this.replace(this.#url.pathname + query({ ...Object.fromEntries(this.#url.searchParams), ...values }));
  }

  replace(path: string) {
    this.#hash = "#" + path;
    history.replaceState(null, "", this.#hash);
  }
}

export const place = new Place();

export const links = {
  instance: (ref: Ref) => `#/instance/${nameOf(ref)}`,
  instances: (filter: Record<string, string | undefined> = {}) => "#/instances" + query(filter),
  rollouts: (service?: string) => "#/rollouts" + query({ service }),
  servers: "#/servers",
};
