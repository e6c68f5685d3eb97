/** For src/ui/web. The package's own declarations load those of Node, which would hide a use of Node's globals in the browser. */
export function legacyHookDecode(input: Uint8Array): string;
