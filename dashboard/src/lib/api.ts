/** The server refused a request, or did not answer: then the status is 0. */
export class Refusal extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

interface Options {
  body?: unknown;
  /** The revision that the change expects. */
  ifMatch?: number;
  signal?: AbortSignal;
}

/** Calls the HTTP API, and returns the answer with the index of the state that it was made from. */
export async function call<T>(method: string, path: string, { body, ifMatch, signal }: Options = {}): Promise<{ value: T; index: number }> {
  const headers = new Headers({ Accept: "application/json" });
  if (body !== undefined) headers.set("Content-Type", "application/json");
  if (ifMatch !== undefined) headers.set("If-Match", `"${ifMatch}"`);
  let response: Response, text: string;
  try {
    response = await fetch("/api" + path, { method, headers, signal, body: JSON.stringify(body) });
    text = await response.text();
  } catch {
    throw new Refusal(method === "GET" ? "The server does not answer." : "The server does not answer. The change may have been made.", 0);
  }
  if (!response.ok) throw new Refusal(detail(text) ?? `The server answered ${response.status}.`, response.status);
  return { value: (text ? JSON.parse(text) : undefined) as T, index: Number(response.headers.get("X-Tenement-Index")) };
}

function detail(text: string): string | undefined {
  try {
    return (JSON.parse(text) as { detail?: string }).detail;
  } catch {
    return undefined; // a proxy in front has answered
  }
}

export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  return (await call<T>("GET", path, { signal })).value;
}

/** Returns a query string without the empty values. */
export function query(values: Record<string, string | number | undefined>): string {
  const given = Object.entries(values).flatMap(([name, value]) => (value ? [[name, String(value)]] : []));
  return given.length ? "?" + new URLSearchParams(given) : "";
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));
