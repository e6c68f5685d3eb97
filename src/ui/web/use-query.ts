/** Hook for a one-time server query, as opposed to a watch. */
import { useCallback, useEffect, useMemo, useState } from "react";
import type { CallRequest } from "../api/console-protocol.ts";
import type { ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import { messageOf } from "../../lib/failure.ts";
import type { Known } from "../../lib/known.ts";
import { useConsole } from "./live.tsx";
import { call } from "./api-client.ts";

export type QueryResult<T> = {
  /** The last response. It is retained while the same query is refetched, and if that fails. */
  readonly value: T | undefined;
  readonly receivedAtMs: number;
  readonly problem: string;
  readonly isFetching: boolean;
  readonly refetch: () => void;
};

type QueryState<T> = {
  readonly queryKey: string;
  readonly attempt: number;
  readonly problem: string;
  readonly value?: T;
  readonly atMs?: number;
};

/** Nothing is fetched while `request` is undefined. */
export function useQuery<T>(request: CallRequest | undefined): QueryResult<T> {
  const queryKey = JSON.stringify(request ?? null);
  const [attempt, setAttempt] = useState(0);
  const [state, setState] = useState<QueryState<T>>({ queryKey: "", attempt, problem: "" });
  useEffect(() => {
    const parsed = JSON.parse(queryKey) as CallRequest | null;
    let isCurrent = true;
    const applyUpdate = (update: Partial<QueryState<T>>): void => {
      if (isCurrent) {
        setState((before) => ({
          ...(before.queryKey === queryKey ? before : {}),
          queryKey,
          attempt,
          problem: "",
          ...update,
        }));
      }
    };
    if (parsed !== null) {
      call<T>(parsed).then(
        (value) => {
          applyUpdate({ value, atMs: Date.now() });
        },
        (error: unknown) => {
          applyUpdate({ problem: messageOf(error) });
        },
      );
    }
    return () => {
      isCurrent = false;
    };
  }, [queryKey, attempt]);
  const refetch = useCallback(() => {
    setAttempt((count) => count + 1);
  }, []);
  const current = state.queryKey === queryKey ? state : undefined;
  return {
    value: current?.value,
    receivedAtMs: current?.atMs ?? 0,
    problem: current?.problem ?? "",
    isFetching: request !== undefined && current?.attempt !== attempt,
    refetch,
  };
}

type ListedKind = Extract<CallRequest, { verb: "list" }>["kind"];

export type Listing = {
  /** Empty if the user may not list them: a form works without its choices. */
  readonly objects: readonly ClusterObject[];
  readonly names: readonly string[];
  readonly isLoading: boolean;
  /** The cluster does not have the kind. */
  readonly isAbsent: boolean;
};

/** An empty namespace is one that is not chosen yet; undefined is for kinds that have none. */
export function useListing(kind: ListedKind, namespace: string | undefined): Listing {
  const { cluster } = useConsole();
  const scope = namespace === undefined ? {} : { namespace };
  const { value, isFetching } = useQuery<Known<readonly ClusterObject[]>>(
    namespace === "" ? undefined : { verb: "list", cluster, kind, ...scope },
  );
  return useMemo(() => {
    const objects = value?.tag === "known" ? value.value : [];
    const names = objects.map(({ metadata }) => metadata.name).toSorted();
    return { objects, names, isLoading: isFetching, isAbsent: value?.tag === "absent" };
  }, [value, isFetching]);
}
