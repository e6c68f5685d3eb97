/** What is collected for the person who helps: by `kubectl twinrun logs`, and by the console's server for a page. */
export type SupportBundle = {
  /** The name of the archive without its extension; all files are in a folder of this name. */
  readonly name: string;
  readonly madeAtMs: number;
  readonly files: readonly { readonly path: string; readonly content: string }[];
};
