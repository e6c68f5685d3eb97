/** Names in a container registry. */
import { ReleaseFailure } from "./commands.ts";

/** Returns HOST[:PORT][/PATH] without a trailing slash. */
export function parseRegistry(text: string): string {
  const registry = text.replace(/\/$/, "");
  // Container runtimes take a first part without a dot or a port for a user of Docker Hub.
  if (!/^(?=[^/]*[.:])[a-z0-9][a-z0-9.-]*(:\d{1,5})?(\/[a-z0-9]+([._-]+[a-z0-9]+)*)*$/.test(registry)) {
    throw new ReleaseFailure(
      { code: "InvalidRegistry" },
      `REGISTRY is "${text}": use HOST[:PORT][/PATH] in lower case, as in make release REGISTRY=registry.example/twinrun`,
    );
  }
  return registry;
}

/** As for Docker and containerd, a registry on loopback needs no TLS. */
export const isLoopback = (name: string): boolean => /^(localhost|127[.]0[.]0[.]1)(:\d+)?(\/|$)/.test(name);
