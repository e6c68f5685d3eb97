/** Finds the addresses of the quorum's replicas in the EndpointSlices of its Service. */

export type EndpointSlice = {
  readonly addressType?: string;
  readonly endpoints?:
    | readonly {
        readonly addresses?: readonly string[];
        readonly conditions?: { readonly ready?: boolean; readonly serving?: boolean; readonly terminating?: boolean };
      }[]
    | null;
  readonly ports?: readonly { readonly name?: string; readonly port?: number }[] | null;
};

export type QuorumAddress = { readonly host: string; readonly port: number };

const portName = "quorum";
const endpointsCountMax = 16;

/**
 * Lists all replicas in a stable order, ready ones first. Unready replicas are included, because an unresponsive
 * kubelet makes all its pods unready and clients probe each replica themselves. Terminating replicas are omitted unless
 * there are no others. On an empty result, callers should keep their previous endpoints.
 */
export function listQuorumEndpoints(slices: readonly EndpointSlice[]): readonly QuorumAddress[] {
  const isIpv4Only = slices.some(
    ({ addressType, endpoints }) => addressType === "IPv4" && (endpoints ?? []).length > 0,
  );
  const found = slices
    .filter(({ addressType }) => addressType === (isIpv4Only ? "IPv4" : "IPv6"))
    .flatMap((slice) => listSliceEndpoints(slice));
  const live = found.filter(({ rank }) => rank < 2);
  const sorted = (live.length > 0 ? live : found).sort(
    (left, right) => left.rank - right.rank || compare(left.host, right.host) || left.port - right.port,
  );
  const byKey = new Map(sorted.map(({ host, port }) => [`${host} ${port}`, { host, port }]));
  return [...byKey.values()].slice(0, endpointsCountMax);
}

/** `rank` is 0 for a ready replica, 1 for one that is not ready, 2 for one that terminates. */
function listSliceEndpoints({ endpoints, ports }: EndpointSlice): (QuorumAddress & { readonly rank: number })[] {
  const port = ((ports ?? []).find(({ name }) => name === portName) ?? ports?.[0])?.port;
  return (endpoints ?? []).flatMap(({ addresses = [], conditions = {} }) => {
    const rank = conditions.terminating === true ? 2 : conditions.ready === false ? 1 : 0;
    const [host] = addresses; // Further addresses belong to the same replica.
    return host === undefined || port === undefined ? [] : [{ host, port, rank }];
  });
}

const compare = (left: string, right: string): number => (left < right ? -1 : left > right ? 1 : 0);
