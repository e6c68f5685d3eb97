/** A support bundle, as collected by `kubectl twinrun support-bundle` and by the console server. */
export type SupportBundle = {
  /** The name of the archive without its extension; all files are in a directory of this name. */
  readonly name: string;
  readonly madeAtMs: number;
  readonly files: readonly { readonly path: string; readonly content: string }[];
};
