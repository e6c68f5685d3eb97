/**
 * An expected error: typed by `detail.code`, with a sentence for people in `message` that names the remedy.
 *
 * A bug is not a Failure (see assert.ts) and neither is bad input from a user of the API (that becomes a condition).
 */
export class Failure<Detail extends { readonly code: string }> extends Error {
  readonly detail: Detail;
  #subcode: string | undefined;

  constructor(detail: Detail, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.name = detail.code;
    this.detail = detail;
  }

  /** Distinguishes errors with the same code independently of their wording. Unlike `detail` it is never logged or sent. */
  get subcode(): string | undefined {
    return this.#subcode;
  }

  withSubcode(subcode: string): this {
    this.#subcode = subcode;
    return this;
  }
}

/** The text of anything that was thrown, which need not be an Error. */
export const messageOf = (thrown: unknown): string => (thrown instanceof Error ? thrown.message : String(thrown));

/** Whether what was thrown is the error of a system call with this code, such as ENOENT. */
export const hasErrorCode = (thrown: unknown, code: string): boolean =>
  typeof thrown === "object" && thrown !== null && "code" in thrown && thrown.code === code;
