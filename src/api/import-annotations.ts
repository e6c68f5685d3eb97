/** Annotations of the claims that an import fills. */

/** Names the image for which a volume was made, so that no import writes over the volume of another one. */
export const IMPORT_ANNOTATION = "twinrun.dev/import-of";
/** Set to the same value on the claim once the import is complete. From then on a guest may write to the volume. */
export const IMPORTED_ANNOTATION = "twinrun.dev/imported";
