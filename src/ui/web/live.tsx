/** Shared context and hooks for all pages: the current cluster, its live objects, and navigation. */
import {
  type ComponentProps,
  createContext,
  type MouseEvent,
  type ReactNode,
  useContext,
  useEffect,
  useMemo,
  useState,
  useSyncExternalStore,
} from "react";
import type { ConsoleClusters, OperatorState, WatchedKind } from "../api/console-protocol.ts";
import { type SummarizedVm, summarizeProtection } from "../core/protection-summary.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { present } from "../../lib/assert.ts";
import type { Feed, FeedName, LiveStore } from "./live-store.ts";
import { recordOpenedCluster } from "./opened-clusters.ts";
import { type VmAddress, type PageRef, formatRoutePath } from "./route.ts";
import { call } from "./api-client.ts";
import {
  findOperatorNamespace,
  findOperatorOutage,
  maskConditions,
  maskVm,
  type OperatorHealth,
  type OperatorOutage,
} from "../../cluster/core/objects/operator-outage.ts";
import type { DrPolicyView, SplitSitePairView } from "../../cluster/core/objects/object-views.ts";

export type ConsoleState = {
  readonly store: LiveStore;
  readonly cluster: string;
  readonly clusters: ConsoleClusters;
  /** The namespace filter, for users who cannot list all namespaces. */
  readonly namespace: string | undefined;
  readonly setNamespace: (namespace: string | undefined) => void;
};

const ConsoleContext = createContext<ConsoleState | undefined>(undefined);
export const ConsoleProvider = ConsoleContext.Provider;

export function useConsole(): ConsoleState {
  const state = useContext(ConsoleContext);
  if (state === undefined) {
    throw new Error("useConsole was called outside of ConsoleProvider");
  }
  return state;
}

const PATH_EVENT = "twinrun-path";

/** The path and query of the page. */
export const useLocation = (): string =>
  useSyncExternalStore(
    (listener) => {
      addEventListener("popstate", listener);
      addEventListener(PATH_EVENT, listener);
      return () => {
        removeEventListener("popstate", listener);
        removeEventListener(PATH_EVENT, listener);
      };
    },
    () => location.pathname + location.search,
  );

export function navigate(path: string, isReplacing = false): void {
  history[isReplacing ? "replaceState" : "pushState"](null, "", path);
  dispatchEvent(new Event(PATH_EVENT));
  if (!isReplacing) {
    document.querySelector("main")?.scrollTo(0, 0);
  }
}

type PageLinkProps = ComponentProps<"a"> & {
  readonly to: PageRef;
  /** Defaults to the current cluster. */
  readonly cluster?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly children: ReactNode;
};

export function PageLink({ to, cluster, query, children, ...rest }: PageLinkProps): ReactNode {
  const currentCluster = useConsole().cluster;
  const path =
    formatRoutePath({ cluster: cluster ?? currentCluster, page: to }) +
    (query === undefined ? "" : `?${new URLSearchParams(query)}`);
  const onClick = (event: MouseEvent): void => {
    if (!event.ctrlKey && !event.metaKey && !event.shiftKey && event.button === 0) {
      event.preventDefault();
      navigate(path);
    }
  };
  return (
    <a href={path} onClick={onClick} {...rest}>
      {children}
    </a>
  );
}

/** Watches all objects of a kind in the current cluster, within the namespace filter. */
export const useFeed = <T,>(kind: WatchedKind): Feed<T> => useNamedFeed(useFeedName(kind));

export function useNamedFeed<T>(name: FeedName): Feed<T> {
  return present(useFeeds<T>([name])[0], "the feed");
}

/** One feed for each name, in any cluster. */
export function useFeeds<T>(names: readonly FeedName[]): readonly Feed<T>[] {
  const { store } = useConsole();
  const text = JSON.stringify(names);
  const { subscribe, read } = useMemo(() => store.combine(JSON.parse(text) as readonly FeedName[]), [store, text]);
  return useSyncExternalStore(subscribe, read) as unknown as readonly Feed<T>[];
}

export const isClusterScoped = (kind: WatchedKind): boolean => ["Node", "SplitSitePair", "DRPolicy"].includes(kind);

const SYSTEM_KINDS: readonly WatchedKind[] = ["GuestPair", "AgentPod", "SystemPod", "PairStore", "OperatorHealth"];

export function useFeedName(kind: WatchedKind): FeedName {
  const { cluster, clusters, namespace } = useConsole();
  const kindNamespace = SYSTEM_KINDS.includes(kind) ? clusters.systemNamespace : namespace;
  return { cluster, kind, namespace: isClusterScoped(kind) ? undefined : kindNamespace };
}

type OperatorCheck = { readonly isPending: boolean; readonly outage: OperatorOutage | undefined };

function useOperatorCheck(vmFeed: FeedName): OperatorCheck {
  const { objects: vms, phase } = useNamedFeed<ProtectedVmView>(vmFeed);
  const { systemNamespace } = useConsole().clusters;
  const namespace = findOperatorNamespace(vms) ?? systemNamespace;
  const feed = useNamedFeed<OperatorState>({ cluster: vmFeed.cluster, kind: "OperatorHealth", namespace });
  return useMemo(() => {
    const health: OperatorHealth = feed.objects[0]?.health ?? { tag: "unreadable", why: feed.message };
    // A page that has lost the API server reports that separately, and shows the last state with its age.
    const isDisconnected = phase !== "live" && health.tag === "unreadable";
    return {
      isPending: feed.phase === "loading",
      outage: isDisconnected ? undefined : findOperatorOutage(health, vms),
    };
  }, [feed, vms, phase]);
}

/** A feed counts as loading until the operator's health is known, so that a stale status is never shown as current. */
function useMaskedFeed<T>(
  feed: Feed<T>,
  { isPending, outage }: OperatorCheck,
  mask: (object: T, outage: OperatorOutage) => T,
): Feed<T> {
  return useMemo((): Feed<T> => {
    if (isPending && feed.phase === "live") {
      return { ...feed, objects: [], phase: "loading", liveAtMs: 0 };
    }
    return outage === undefined ? feed : { ...feed, objects: feed.objects.map((object) => mask(object, outage)) };
  }, [feed, isPending, outage, mask]);
}

/** ProtectedVMs, whose status is Unknown while no operator runs. */
export const useVmFeed = (name: FeedName): Feed<ProtectedVmView> =>
  useMaskedFeed(useNamedFeed<ProtectedVmView>(name), useOperatorCheck(name), maskVm);

/** The other objects whose status the operator writes. */
export function useStatusFeed<T extends DrPolicyView | SplitSitePairView>(kind: "DRPolicy" | "SplitSitePair"): Feed<T> {
  return useMaskedFeed<T>(useFeed<T>(kind), useOperatorCheck(useFeedName("ProtectedVM")), maskConditions);
}

/** Cached by identity: objects are immutable, so a change produces a new object. */
const summaries = new WeakMap<ProtectedVmView, SummarizedVm>();

export function toSummarizedVm(vm: ProtectedVmView): SummarizedVm {
  const view = summaries.get(vm) ?? { vm, summary: summarizeProtection(vm) };
  summaries.set(vm, view);
  return view;
}

export function useVms(): { readonly machines: readonly SummarizedVm[]; readonly feed: Feed<ProtectedVmView> } {
  const { cluster, namespace } = useConsole();
  useEffect(() => {
    recordOpenedCluster({ cluster, namespace });
  }, [cluster, namespace]);
  const feed = useVmFeed(useFeedName("ProtectedVM"));
  const machines = useMemo(() => feed.objects.map(toSummarizedVm), [feed.objects]);
  return { machines, feed };
}

export function useVm({ namespace, name }: VmAddress): {
  readonly machine: SummarizedVm | undefined;
  readonly feed: Feed<ProtectedVmView>;
} {
  const { machines, feed } = useVms();
  return {
    machine: machines.find(({ vm: { metadata } }) => metadata.name === name && metadata.namespace === namespace),
    feed,
  };
}

/** The current time, for ages. Updates every few seconds. */
export function useNow(intervalMs = 5_000): number {
  const [nowMs, setNow] = useState(() => Date.now());
  useEffect(() => {
    const timer = setInterval(() => {
      setNow(Date.now());
    }, intervalMs);
    return () => {
      clearInterval(timer);
    };
  }, [intervalMs]);
  return nowMs;
}

/** A permission, as the resource attributes of a SelfSubjectAccessReview. */
export type ResourcePermission = {
  readonly group: string;
  readonly resource: string;
  readonly subresource?: string;
  readonly verb: "get" | "create" | "update" | "patch" | "delete";
  readonly namespace?: string | undefined;
};

type Review = { readonly status?: { readonly allowed?: boolean } };
const accessReviews = new Map<string, Promise<boolean>>();

function reviewAccess(cluster: string, permission: ResourcePermission): Promise<boolean> {
  const cacheKey = JSON.stringify([cluster, permission]);
  const spec = { resourceAttributes: permission };
  const review =
    accessReviews.get(cacheKey) ??
    call<Review>({ verb: "create", cluster, kind: "SelfSubjectAccessReview", spec }).then(
      ({ status }) => status?.allowed !== false,
      () => {
        accessReviews.delete(cacheKey);
        return true;
      },
    );
  accessReviews.set(cacheKey, review);
  return review;
}

function formatDenial({ resource, subresource, verb, namespace }: ResourcePermission): string {
  const where = namespace === undefined ? "" : ` in ${namespace}`;
  return `You have no permission to ${verb} ${[resource, subresource].filter(Boolean).join("/")}${where}.`;
}

/** Returns a message for each permission that the user lacks; undefined if granted or not known yet. The API server enforces it. */
export function useMissingPermissions(permissions: readonly ResourcePermission[]): readonly (string | undefined)[] {
  const { cluster } = useConsole();
  const [denials, setDenials] = useState<readonly string[]>([]);
  const text = JSON.stringify(permissions);
  useEffect(() => {
    const requested = JSON.parse(text) as readonly ResourcePermission[];
    let isMounted = true;
    void Promise.all(requested.map((each) => reviewAccess(cluster, each))).then((allowed) => {
      if (isMounted) {
        setDenials(requested.filter((_each, index) => allowed[index] === false).map(formatDenial));
      }
    });
    return () => {
      isMounted = false;
    };
  }, [cluster, text]);
  return permissions.map(formatDenial).map((message) => (denials.includes(message) ? message : undefined));
}

export const useMissingPermission = (permission: ResourcePermission): string | undefined =>
  useMissingPermissions([permission])[0];

export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${title} - Twinrun`;
  }, [title]);
}
