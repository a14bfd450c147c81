import { call, get, messageOf } from "./api";
import { place } from "./place.svelte";
import type { Session } from "./types";

class Visitor {
  /** Undefined until the server has answered. */
  session = $state.raw<Session>();
  problem = $state("");
  admin = $derived(this.session?.role === "admin");

  /** Finds out who is signed in. A link of 'ten open' signs in first, and its ticket leaves the URL. */
  async arrive() {
    const given = new URLSearchParams(location.hash.slice(1));
    const ticket = given.get("ticket");
    if (ticket) {
      place.replace(given.get("to") ?? "/");
      await this.signIn({ ticket });
    } else if (this.session) {
      return;
    }
    if (!this.session?.role) await this.check();
  }

  /** Asks whether the session still holds. A server that does not answer ends none. */
  async check() {
    try {
      const now = await get<Session>("/session", AbortSignal.timeout(5000));
      if (this.session?.role && !now.role) this.problem = "Your session has ended. Sign in again.";
      if (JSON.stringify(now) !== JSON.stringify(this.session)) this.session = now;
    } catch (error) {
      if (!this.session) [this.session, this.problem] = [{}, messageOf(error)];
    }
  }

  async signIn(body: { token: string } | { ticket: string }) {
    try {
      await call("POST", "/session", { body });
      this.session = await get<Session>("/session");
      this.problem = this.session.role ? "" : "This browser did not keep the session's cookie. Allow cookies for this host, or use HTTPS.";
    } catch (error) {
      this.problem = messageOf(error);
    }
  }

  async signOut() {
    await call("DELETE", "/session");
    this.session = {};
  }
}

export const visitor = new Visitor();
