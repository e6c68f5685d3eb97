/** Error for an invalid command-line flag. */
import { Failure } from "./failure.ts";

/** The message names the flag and the expected value. */
export class FlagFailure extends Failure<{ readonly code: "BadFlag" }> {
  constructor(message: string) {
    super({ code: "BadFlag" }, message);
  }
}
