/**
 * Validation of QEMU's network backends. The shim's output gate sees only writes to /dev/net/tun. Through any other backend, a
 * reply leaves before the standby has its state, and a primary that has lost ownership is still heard. So both modes need taps.
 *
 * The source is HMP's `info network`, which has no QMP equivalent. The line of a connected backend begins with a backslash, and on
 * a hub with the port's name too. A backend without a NIC or hub carries no output.
 */

const CONNECTED_BACKEND = /^ \\ (?:\S+: )?(.+?): index=\d+,type=([^,\s]+)(.*)$/gm;
/** These filters write packets to a character device. */
const FORWARDING_FILTER = /^\s+- (\S+): type=(filter-mirror|filter-redirector)\b/gm;

/** What QEMU's descriptors are, because it calls a macvtap, and any descriptor that it is given, a tap. */
export type TapInspector = {
  readonly bypassesGate: (fd: number) => boolean;
  readonly hasMacvtap: () => boolean;
};

/** Returns a message with the fix for each path on which packets would leave without being buffered. */
export function listUnbufferedBackends(
  infoNetwork: string,
  taps: TapInspector,
  allowsUserNetworking = false,
): readonly string[] {
  const backends = [...infoNetwork.matchAll(CONNECTED_BACKEND)]
    .filter(([, , type]) => type !== "user" || !allowsUserNetworking)
    .filter(([, , type = "", details = ""]) => (type === "tap" ? isForeignTap(details, taps) : !isInternal(type)))
    .map(([, name = "", type = ""]) => {
      const kind = type === "tap" ? "a macvtap or other descriptor that is not /dev/net/tun" : `type ${type}`;
      return `the output of netdev ${name} (${kind}) cannot be buffered: connect its NIC to a tap on a bridge, or remove it`;
    });
  const filters = [...infoNetwork.matchAll(FORWARDING_FILTER)].map(
    ([, name = "", type = ""]) => `the output of ${type} ${name} cannot be buffered: remove it`,
  );
  return [...new Set([...backends, ...filters])];
}

const isInternal = (type: string): boolean => type === "nic" || type === "hubport";

/** QEMU opens a named tap itself, and does not report the descriptor that a helper has passed. */
function isForeignTap(details: string, taps: TapInspector): boolean {
  const fd = /^,fd=(\d+)/.exec(details)?.[1];
  return fd === undefined ? !details.startsWith(",ifname=") && taps.hasMacvtap() : taps.bypassesGate(Number(fd));
}
