// Calls to the member that serves the page, and the login that they need.

/** @import { Responses, Session } from "./types.js" */

/** gRPC status codes, and our own for a call that has not reached the cluster of this page. */
export const Code = {
  OTHER_CLUSTER: -3,
  PROXY_LOGIN: -2,
  NO_ANSWER: -1,
  INVALID: 3,
  DENIED: 7,
  EXHAUSTED: 8,
  UNIMPLEMENTED: 12,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
};

/** A proxy may serve the consoles of several clusters under one origin. Unit tests have no `location`. */
const TOKEN = `quorate-token:${globalThis.location?.pathname.replace(/[^/]*$/, "")}`;

export class ApiError extends Error {
  /** @param {number} code @param {string} message */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/** @param {unknown} error @param {number} code */
export const hasCode = (error, code) => error instanceof ApiError && error.code === code;

/** @param {unknown} error */
const needsLogin = (error) =>
  error instanceof ApiError &&
  (error.code === Code.UNAUTHENTICATED ||
    /invalid auth token|user name is empty|revision of auth store is old/.test(error.message));

/** What went wrong, as a sentence. @param {unknown} error */
export function explain(error) {
  if (!(error instanceof ApiError)) return error instanceof Error ? error.message : String(error);
  const text = error.message.replace(/^(rpc error: .*?desc = )?(etcdserver: )?(mvcc: )?/, "").replace(/\.$/, "");
  if (text === "permission denied") return "Permission denied: none of your roles allows this.";
  if (text === "invalid auth management") return "The user root and its role root must stay while logins are on.";
  const advice = error.code === Code.UNAVAILABLE ? " The overview shows whether the cluster has a leader." : "";
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.${advice}`;
}

/** Who is logged in and what they may do. `start` sets it before any page is shown. @type {Session} */
export let session;

/** @type {() => Promise<void>} */
let askForLogin;
/** Shared by all calls that wait for the same login. @type {Promise<void> | null} */
let pendingLogin = null;

/** @param {() => Promise<void>} ask Lets the user call `logIn`, and resolves when that has succeeded. */
export async function start(ask) {
  askForLogin = ask;
  session = await call("api/session");
  if (session.auth_enabled && session.user === null) await ask();
}

/** @param {string} name @param {string} password */
export async function logIn(name, password) {
  sessionStorage.removeItem(TOKEN);
  const { token } = await (await post("v3/auth/authenticate", { name, password })).json();
  sessionStorage.setItem(TOKEN, token);
  if (session.user !== null && session.user !== name) return restart();
  session = await (await post("api/session", {})).json();
}

export function logOut() {
  sessionStorage.removeItem(TOKEN);
  return restart();
}

/** Never resolves, so that nothing that one user has begun goes on for the next. @returns {Promise<void>} */
const restart = () => new Promise(() => location.reload());

/** @param {unknown} error @param {AbortSignal} [signal] */
const noAnswer = (error, signal) =>
  signal?.aborted ? error : new ApiError(Code.NO_ANSWER, "the member does not answer");

/** @param {string} path @param {object} body @param {AbortSignal} [signal] */
async function post(path, body, signal) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = {
    "Content-Type": "application/json",
    "X-Quorate-Console": "1",
    // `Authorization` is left to a proxy that asks for a password of its own.
    "X-Quorate-Token": token ?? "",
    ...(session && { "X-Quorate-Cluster": session.identity }),
  };
  // A relative address would inherit a password in the page's, which `fetch` refuses.
  const url = new URL(path, location.origin + location.pathname);
  const request = { method: "POST", headers, body: JSON.stringify(body), signal };
  const response = await fetch(url, { ...request, redirect: "manual" }).catch((error) => {
    throw noAnswer(error, signal);
  });
  if (response.ok) return response;
  if (response.status === 413)
    throw new ApiError(Code.INVALID, "a proxy refuses a request of this size; in nginx, raise client_max_body_size");
  // A proxy in between answers in a form of its own.
  const failure = await response.json().catch(() => ({}));
  const { code, message } = typeof failure.error === "object" ? failure.error : failure;
  if (code === undefined && (response.type === "opaqueredirect" || response.status === 401))
    throw new ApiError(Code.PROXY_LOGIN, "a proxy asks for its login; open the console in another tab to log in there");
  if (message === "another cluster answers at this address")
    throw new ApiError(Code.OTHER_CLUSTER, `${message}, and has refused the call; load the page again to open it`);
  throw new ApiError(code ?? Code.NO_ANSWER, message ?? `the answer has the HTTP status ${response.status}`);
}

/**
 * Runs `attempt`, and again after a login if its token was refused. A refused call has had no effect.
 * @template T
 * @param {() => Promise<T>} attempt
 */
async function withLogin(attempt) {
  for (;;) {
    const token = sessionStorage.getItem(TOKEN);
    try {
      return await attempt();
    } catch (error) {
      if (!needsLogin(error)) throw error;
      if (token === sessionStorage.getItem(TOKEN)) pendingLogin ??= renewSession().finally(() => (pendingLogin = null));
      await pendingLogin;
    }
  }
}

async function renewSession() {
  sessionStorage.removeItem(TOKEN);
  /** @type {Session} */
  const now = await (await post("api/session", {})).json();
  return now.auth_enabled ? askForLogin() : restart();
}

/**
 * @template {keyof Responses} Path
 * @param {Path} path
 * @param {object} [body]
 * @param {AbortSignal} [signal]
 * @param {number} [timeoutMs] For calls that a healthy member answers at once.
 * @returns {Promise<Responses[Path]>}
 */
export function call(path, body = {}, signal, timeoutMs) {
  return withLogin(async () => {
    signal?.throwIfAborted();
    // A controller for each call: listeners that `fetch` adds to a long-lived signal would pile up.
    const request = new AbortController();
    const abort = () => request.abort();
    signal?.addEventListener("abort", abort);
    const timer = timeoutMs && setTimeout(abort, timeoutMs);
    try {
      return await (await post(path, body, request.signal)).json();
    } catch (error) {
      throw error instanceof ApiError ? error : noAnswer(error, signal);
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  });
}

/**
 * Like `call`, but gives `null` for any failure, and never asks for a login.
 * @template {keyof Responses} Path
 * @param {Path} path
 * @param {number} timeoutMs
 * @returns {Promise<Responses[Path] | null>}
 */
export const tryCall = (path, timeoutMs) =>
  post(path, {}, AbortSignal.timeout(timeoutMs))
    .then((response) => response.json())
    .catch(() => null);

/**
 * Passes each message of a stream to `receive`, until the stream ends or `receive` throws.
 * @template Message
 * @param {string} path
 * @param {() => object} body
 * @param {AbortSignal} signal
 * @param {(message: Message) => void} receive
 */
export function stream(path, body, signal, receive) {
  return withLogin(async () => {
    const reader = (await post(path, body(), signal)).body?.pipeThrough(new TextDecoderStream()).getReader();
    try {
      for (let rest = ""; reader;) {
        const { done, value } = await reader.read().catch((error) => Promise.reject(noAnswer(error, signal)));
        if (done) return;
        const lines = value.split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop() ?? "";
        for (const { result, error } of lines.filter(Boolean).map((line) => JSON.parse(line))) {
          if (error) throw new ApiError(error.code ?? error.grpc_code, error.message);
          receive(result);
        }
      }
    } finally {
      // Fails only if the stream has failed already.
      reader?.cancel().catch(() => {});
    }
  });
}

/**
 * Like `Promise.all` over a list, with few calls at a time.
 * @template T, R
 * @param {T[]} items
 * @param {(item: T) => Promise<R>} each
 */
export async function mapCalls(items, each) {
  /** @type {R[]} */
  const results = [];
  const queue = items.entries();
  const work = async () => {
    for (const [i, item] of queue) results[i] = await each(item);
  };
  await Promise.all([work(), work(), work()]);
  return results;
}

/** Without an answer, the lack of a leader is not known to be the cause of anything. */
export const hasLeader = () =>
  post("api/session", {}).then(
    async (response) => (await response.json()).has_leader !== false,
    () => true,
  );
