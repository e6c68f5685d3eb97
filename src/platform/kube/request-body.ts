/** Request body encoding. Server-side apply reads a body as YAML, which allows fewer characters than JSON does. */

/** Go's YAML refuses these characters or takes them for line breaks, unless they are escaped. */
const YAML_UNSAFE = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g;

const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;

/** JSON that is also valid YAML. A lone surrogate, as left by truncation, becomes U+FFFD. */
export function encodeRequestBody(body: object): string {
  const json = JSON.stringify(body, (_key, value: unknown) =>
    typeof value === "string" ? value.toWellFormed() : value,
  );
  return json.replaceAll(YAML_UNSAFE, escape);
}
