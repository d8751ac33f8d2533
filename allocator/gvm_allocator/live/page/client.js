/* The allocator's answers: the token, what is asked when, and what is said where no answer comes. */

const POLL_MS = 2000;
const LONGEST_WAIT_MS = 30000;
const TIMEOUT_MS = 15000;
const TOKEN_KEY = "gvm-token";

/** The allocator answered, but not what was asked for. */
class Refused extends Error {
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

/** The token of the address's fragment, which is then taken off the address; else the one of this tab. */
function takeToken() {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const given = fragment.get("token");
  if (given) {
    rememberToken(given);
    history.replaceState(null, "", location.pathname + location.search);
  }
  return given || sessionStorage.getItem(TOKEN_KEY) || "";
}

const rememberToken = (token) => sessionStorage.setItem(TOKEN_KEY, token);

/** No answer came. */
class Away extends Error {}

const get = (path, options) =>
  fetch(path, { credentials: "omit", redirect: "error", signal: AbortSignal.timeout(TIMEOUT_MS), ...options });

/** What is sent instead of the token, because another user may have the port by now; see challenges.py. */
async function proofOf(token) {
  if (!isSecureContext) return token; // plain HTTP to another machine, where browsers offer no cryptography
  const challenge = (await get("healthz", { cache: "no-store" })).headers.get("Gvm-Challenge");
  if (!challenge) throw new Error("something other than the allocator answers");
  const bytes = (text) => new TextEncoder().encode(text);
  const key = await crypto.subtle.importKey("raw", bytes(token), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  const proof = new Uint8Array(await crypto.subtle.sign("HMAC", key, bytes(`page ${challenge}`)));
  return Array.from(proof, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** JSON of an address beside this page's. A browser that holds the content is answered 304, unseen from here. */
async function ask(path, token) {
  if (!/^[\x21-\x7e]+$/.test(token)) throw new Refused(401, "it is empty or contains a space");
  try {
    const headers = { Authorization: `Bearer ${await proofOf(token)}` };
    const response = await get(path, { headers, cache: "no-cache" });
    const answer = await response.text();
    if (response.ok) return JSON.parse(answer);
    throw new Refused(response.status, detailOf(answer) || response.statusText);
  } catch (error) {
    throw error instanceof Refused ? error : new Away(error.message, { cause: error });
  }
}

/** The allocator's reason; a proxy before it may answer in HTML. */
function detailOf(answer) {
  try {
    return String(JSON.parse(answer).detail ?? "");
  } catch {
    return "";
  }
}

/** A part of the record that may not be there (yet). */
async function askIfThere(path, token) {
  try {
    return await ask(path, token);
  } catch (error) {
    if (error instanceof Refused && error.status === 404) return null;
    throw error;
  }
}

/** Calls `look` every two seconds while the tab is seen; waits longer after each failure in a row. */
class Poll {
  constructor(look, failed) {
    this.look = look;
    this.failed = failed;
    this.numFailures = 0;
    this.timer = null;
    this.isLooking = false;
    document.addEventListener("visibilitychange", () => this.soon());
    window.addEventListener("online", () => this.soon());
  }

  soon() {
    this.next(0);
  }

  next(wait) {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.once(), wait);
  }

  /** A tab that is not seen asks nothing; it goes on as soon as it is seen. */
  async once() {
    if (this.isLooking || document.hidden) return;
    this.isLooking = true;
    let wait = POLL_MS;
    try {
      wait = (await this.look()) ?? POLL_MS;
      this.numFailures = 0;
    } catch (error) {
      this.numFailures += 1;
      wait = Math.min(POLL_MS * 2 ** (this.numFailures - 1), LONGEST_WAIT_MS);
      wait = this.failed(error, wait) ?? wait;
    } finally {
      this.isLooking = false;
    }
    if (Number.isFinite(wait)) this.next(wait);
  }
}
