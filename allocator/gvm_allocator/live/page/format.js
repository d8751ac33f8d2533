/* Numbers in words. What was not measured is a dash. */

const DASH = "–";
const isNumber = (value) => typeof value === "number" && Number.isFinite(value);

const COUNT = new Intl.NumberFormat("en");
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, roundingMode: "halfEven" });

const count = (value) => (isNumber(value) ? COUNT.format(Math.round(value)) : DASH);
const counted = (value, noun) => `${count(value)} ${noun}${Math.round(value) === 1 ? "" : "s"}`;
const compact = (value) => (isNumber(value) ? COMPACT.format(value) : DASH);

/** Three digits: 0.0312, 1,380, 2.5e-7. */
function short(value) {
  if (!isNumber(value)) return DASH;
  const size = Math.abs(value);
  return withMinus(size && (size < 1e-4 || size >= 1e9) ? value.toExponential(1) : SHORT.format(value));
}

/** Rounds as Python does for the terminal and the report: an exact tie such as 81.25 goes to the even digit. */
function fixed(value, digits) {
  const below = Math.floor(value * 10 ** digits);
  const isTie = Math.abs((value * 2 ** (digits + 1)) % 2) === 1;
  return (isTie && below % 2 === 0 ? below / 10 ** digits : value).toFixed(digits);
}

const withMinus = (text) => text.replace("-", "−").replace("e-", "e−");
const percent = (share, digits = 1) => (isNumber(share) ? `${withMinus(fixed(100 * share, digits))} %` : DASH);

/** Three decimals, as in the terminal. */
const score = (value) => (isNumber(value) ? withMinus(fixed(value, 3)) : DASH);

const points = (change) => `${change < 0 ? "−" : "+"}${fixed(Math.abs(100 * change), 1)} points`;

/** 45 s, 5 min 11 s, 2 h 4 min, 3 d 5 h. */
function duration(seconds) {
  if (!isNumber(seconds)) return DASH;
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  if (whole < 86400) return `${Math.floor(whole / 3600)} h ${Math.floor((whole % 3600) / 60)} min`;
  return `${Math.floor(whole / 86400)} d ${Math.floor((whole % 86400) / 3600)} h`;
}

/** Text as one argument of a shell command. */
const shellWord = (text) => `'${text.replaceAll("'", "'\\''")}'`;

const words = (key) => key.replaceAll("_", " ");
const clock = (date) => date.toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", second: "2-digit" });
