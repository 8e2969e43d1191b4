// The agent's rules for the name of a service.

const BYTES_MAX = 200;
export const SEGMENTS_MAX = 4;

const INVISIBLE = /[\p{Default_Ignorable_Code_Point}\u2800\ufdd0\ufff9-\ufffb]/u;
const ARABIC = String.raw`[\u0600-\u08ff\ufb50-\ufdff\ufe70-\ufefc\u{1e900}-\u{1e95f}]`;
const INDIC = String.raw`(?:[\u0900-\u109f\u1700-\u17ff\u1900-\u1cff\ua800-\uabff]|[\u{11000}-\u{11fff}])`;
const SYMBOL = String.raw`[\ufe0f\xa9\xae\u203c\u2049\u2100-\u2bff\u3030\u303d\u3297\u3299\u{1f000}-\u{1faff}]`;
const IDEOGRAPH = String.raw`[\u2e80-\u9fff\uf900-\ufaff\u{20000}-\u{3ffff}]`;
const JOINER = String.raw`[\u200c\u200d]`;
const SELECTOR = String.raw`(?:[\ufe00-\ufe0f]|[\u{e0100}-\u{e01ef}])`;
/** Invisible characters are allowed where they change how their neighbours are rendered. */
const RENDERED = new RegExp(
  [
    `(?<=${ARABIC})${JOINER}(?=${ARABIC})`,
    `(?<=${INDIC})${JOINER}`,
    String.raw`(?<=${SYMBOL})\u200d(?=${SYMBOL})`,
    `(?<=${SYMBOL}|${IDEOGRAPH})${SELECTOR}`,
    String.raw`(?<=.)${SELECTOR}(?=\u20e3)`,
    String.raw`(?<=[\u1820-\u18aa])[\u180b-\u180f]`,
    String.raw`(?<=[\u{1f3f4}\u{e0020}-\u{e007e}])[\u{e0020}-\u{e007f}]`,
  ].join("|"),
  "gu",
);

/** Throws a `RangeError` if the agent would not guard a service with this name. */
export function checkName(name: string): void {
  const problem = problemOf(name);
  if (problem) throw new RangeError(`the agent would not guard ${JSON.stringify(name)}: a service name ${problem}`);
}

export function isValidName(name: string): boolean {
  return !problemOf(name);
}

function problemOf(name: string): string | undefined {
  const segments = name.split("/");
  if (!name) return "cannot be empty";
  if (Buffer.byteLength(name) > BYTES_MAX) return `is limited to ${BYTES_MAX} bytes`;
  if (/[\p{White_Space}\p{Cc}\p{Cs}*]/u.test(name)) return "cannot contain spaces, control characters or '*'";
  if (segments.includes("")) return "cannot have an empty segment (a leading or trailing '/', or '//')";
  if (segments.length > SEGMENTS_MAX) return `is limited to ${SEGMENTS_MAX} segments`;
  return INVISIBLE.test(name.replace(RENDERED, "")) ? "cannot contain invisible characters" : undefined;
}
