/** Errors for rejected images. Each message gives the cause and the fix. */
import { Failure } from "../../lib/failure.ts";

export type ImageFailureCode =
  /** The format is not supported. */
  | "FormatRefused"
  /** It refers to other files, whose content would leak into the guest. */
  | "RefersToFiles"
  /** It is larger, or becomes larger, than a limit. */
  | "TooLarge"
  /** It is truncated, corrupt or inconsistent. */
  | "Damaged";

export class ImageFailure extends Failure<{ readonly code: ImageFailureCode }> {
  constructor(code: ImageFailureCode, message: string, options?: { readonly cause?: unknown }) {
    super({ code }, message, options);
  }
}
