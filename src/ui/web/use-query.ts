/** Hook for a one-time server query, as opposed to a watch. */
import { useCallback, useEffect, useMemo, useState } from "react";
import { type CallRequest } from "../api/console-protocol.ts";
import { type ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import { messageOf } from "../../lib/failure.ts";
import { type Known } from "../../lib/known.ts";
import { useConsole } from "./live.tsx";
import { call } from "./api-client.ts";

export type QueryResult<T> = {
  /** The last response. It is retained while the same query is refetched, and if that fails. */
  readonly value: T | undefined;
  readonly answeredAtMs: number;
  readonly trouble: string;
  readonly isAsking: boolean;
  readonly askAgain: () => void;
};

type Heard<T> = {
  readonly question: string;
  readonly attempt: number;
  readonly trouble: string;
  readonly value?: T;
  readonly atMs?: number;
};

/** Nothing is fetched while `request` is undefined. */
export function useQuery<T>(request: CallRequest | undefined): QueryResult<T> {
  const question = JSON.stringify(request ?? null);
  const [attempt, setAttempt] = useState(0);
  const [heard, setHeard] = useState<Heard<T>>({ question: "", attempt, trouble: "" });
  useEffect(() => {
    const asked = JSON.parse(question) as CallRequest | null;
    let isWanted = true;
    const take = (news: Partial<Heard<T>>): void => {
      if (isWanted) {
        setHeard((before) => ({
          ...(before.question === question ? before : {}),
          question,
          attempt,
          trouble: "",
          ...news,
        }));
      }
    };
    if (asked !== null) {
      call<T>(asked).then(
        (value) => {
          take({ value, atMs: Date.now() });
        },
        (error: unknown) => {
          take({ trouble: messageOf(error) });
        },
      );
    }
    return () => {
      isWanted = false;
    };
  }, [question, attempt]);
  const askAgain = useCallback(() => {
    setAttempt((count) => count + 1);
  }, []);
  const own = heard.question === question ? heard : undefined;
  return {
    value: own?.value,
    answeredAtMs: own?.atMs ?? 0,
    trouble: own?.trouble ?? "",
    isAsking: request !== undefined && own?.attempt !== attempt,
    askAgain,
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
  const { value, isAsking } = useQuery<Known<readonly ClusterObject[]>>(
    namespace === "" ? undefined : { verb: "list", cluster, kind, ...scope },
  );
  return useMemo(() => {
    const objects = value?.tag === "known" ? value.value : [];
    const names = objects.map(({ metadata }) => metadata.name).toSorted();
    return { objects, names, isLoading: isAsking, isAbsent: value?.tag === "absent" };
  }, [value, isAsking]);
}
