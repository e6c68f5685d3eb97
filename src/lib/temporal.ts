/**
 * Provides `Temporal` where it is missing: in some browsers, and in a Node that was built with the system's ICU, as Homebrew's is.
 * Elsewhere the polyfill is not loaded.
 */
if (!("Temporal" in globalThis)) {
  // eslint-disable-next-line no-restricted-syntax -- This runs once, before any decision, so its importers stay pure.
  await import("temporal-polyfill/global");
}
