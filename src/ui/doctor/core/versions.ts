/** Versions as Kubernetes and KubeVirt write them: `v1.34.4`, `v1.9.0-beta.1`. */

/** Returns false for an unparsable version. */
export function isOlder(text: string, major: number, minor: number): boolean {
  const [, ofMajor, ofMinor] = /^v?([0-9]+)\.([0-9]+)/.exec(text) ?? [];
  return ofMajor !== undefined && (Number(ofMajor) - major || Number(ofMinor) - minor) < 0;
}
