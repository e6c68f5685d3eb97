import { lazy, type ReactNode, Suspense, useCallback, useEffect, useMemo, useState } from "react";
import type { ConsoleClusters } from "../api/console-protocol.ts";
import { navigate, ConsoleProvider, useLocation } from "./live.tsx";
import { LiveStore } from "./live-store.ts";
import { VmListPage } from "./pages/vm-list-page.tsx";
import { SignInPage } from "./pages/sign-in-page.tsx";
import { parsePath, type PageRef, type Route, formatRoutePath } from "./route.ts";
import { readClusters, signInFromUrl } from "./api-client.ts";
import { PageShell } from "./page-shell.tsx";
import { AlertsProvider } from "./alerts-context.tsx";
import { OverviewPage } from "./pages/overview-page.tsx";

/** Pages that most visits do not need are loaded on first use. */
const ActivityPage = lazy(async () => ({ default: (await import("./pages/activity-page.tsx")).ActivityPage }));
const ChangePage = lazy(async () => ({ default: (await import("./pages/change-page.tsx")).ChangePage }));
const CreatePage = lazy(async () => ({ default: (await import("./pages/create-page.tsx")).CreatePage }));
const DoctorPage = lazy(async () => ({ default: (await import("./pages/doctor-page.tsx")).DoctorPage }));
const AlertsPage = lazy(async () => ({ default: (await import("./pages/alerts-page.tsx")).AlertsPage }));
const VmPage = lazy(async () => ({ default: (await import("./pages/vm-page.tsx")).VmPage }));
const NodesPage = lazy(async () => ({ default: (await import("./pages/nodes-page.tsx")).NodesPage }));
const PointsPage = lazy(async () => ({ default: (await import("./pages/points-page.tsx")).PointsPage }));
const RecoverPage = lazy(async () => ({ default: (await import("./pages/recover-page.tsx")).RecoverPage }));
const RecoveryPage = lazy(async () => ({ default: (await import("./pages/recovery-page.tsx")).RecoveryPage }));
const VaultPage = lazy(async () => ({ default: (await import("./pages/vault-page.tsx")).VaultPage }));
const ServicesPage = lazy(async () => ({ default: (await import("./pages/services-page.tsx")).ServicesPage }));
const SitesPage = lazy(async () => ({ default: (await import("./pages/sites-page.tsx")).SitesPage }));
const ProtectPage = lazy(async () => ({ default: (await import("./pages/protect-page.tsx")).ProtectPage }));
const ImportPage = lazy(async () => ({ default: (await import("./transfer/import-page.tsx")).ImportPage }));
const ExportPage = lazy(async () => ({ default: (await import("./transfer/export-page.tsx")).ExportPage }));
const VncPage = lazy(async () => ({ default: (await import("./pages/vnc-page.tsx")).VncPage }));
const SerialPage = lazy(async () => ({ default: (await import("./pages/serial-page.tsx")).SerialPage }));
const YamlPage = lazy(async () => ({ default: (await import("./pages/yaml-page.tsx")).YamlPage }));

const PAGES = {
  overview: () => <OverviewPage />,
  alerts: () => <AlertsPage />,
  machines: () => <VmListPage />,
  services: () => <ServicesPage />,
  nodes: () => <NodesPage />,
  activity: () => <ActivityPage />,
  sites: () => <SitesPage />,
  recovery: () => <RecoveryPage />,
  doctor: () => <DoctorPage />,
  create: () => <CreatePage />,
  recover: () => <RecoverPage />,
  vault: () => <VaultPage />,
  import: () => <ImportPage />,
  protect: () => <ProtectPage />,
} as const;

const VM_PAGES = {
  machine: VmPage,
  yaml: YamlPage,
  screen: VncPage,
  serial: SerialPage,
  export: ExportPage,
  points: PointsPage,
  change: ChangePage,
  check: DoctorPage,
} as const;

function choosePage(page: PageRef): ReactNode {
  if (!("name" in page)) {
    return PAGES[page.tag]();
  }
  const { tag, namespace, name } = page;
  const Page = VM_PAGES[tag];
  return <Page key={`${namespace}/${name}`} namespace={namespace} name={name} />;
}

type StartupState = { readonly clusters?: ConsoleClusters; readonly problem: string };

export function App(): ReactNode {
  const [{ clusters, problem }, setStartup] = useState<StartupState>({ problem: "" });
  const [path = ""] = useLocation().split("?");
  const initialize = async (): Promise<void> => {
    const refusal = await signInFromUrl().then(
      () => "",
      (error: unknown) => (error as Error).message,
    );
    setStartup({ clusters: await readClusters(), problem: refusal });
  };
  useEffect(() => {
    initialize().catch((error: unknown) => {
      setStartup({ problem: (error as Error).message });
    });
  }, []);
  if (clusters === undefined) {
    return <p className="tw-starting">{problem === "" ? "Loading" : problem}</p>;
  }
  const route = parsePath(path);
  const { clusterName, isSignedIn } = findCluster(clusters, route?.cluster);
  return isSignedIn ? (
    <SignedInApp
      clusters={clusters}
      route={route ?? { cluster: clusterName, page: { tag: "overview" } }}
      hasClusterInUrl={route !== undefined}
    />
  ) : (
    <SignInPage
      clusters={clusters}
      cluster={clusterName}
      problem={problem}
      onSignedIn={() => {
        location.reload();
      }}
    />
  );
}

/** Returns the cluster in the URL, or the default one if the URL names no known cluster. */
function findCluster(
  { clusters, current = "" }: ConsoleClusters,
  requested: string | undefined,
): { readonly clusterName: string; readonly isSignedIn: boolean } {
  const found = clusters.find(({ name }) => name === (requested ?? current));
  return { clusterName: found?.name ?? current, isSignedIn: found?.isSignedIn === true };
}

type SignedInAppProps = {
  readonly clusters: ConsoleClusters;
  readonly route: Route;
  readonly hasClusterInUrl: boolean;
};

function SignedInApp({ clusters, route, hasClusterInUrl }: SignedInAppProps): ReactNode {
  const { cluster, page } = route;
  const store = useMemo(() => new LiveStore(), []);
  const [namespace, setNamespace] = useNamespace(cluster);
  const state = useMemo(
    () => ({ store, cluster, clusters, namespace, setNamespace }),
    [store, cluster, clusters, namespace, setNamespace],
  );
  useEffect(() => {
    if (!hasClusterInUrl) {
      navigate(formatRoutePath({ cluster, page: { tag: "overview" } }), true);
    }
  }, [hasClusterInUrl, cluster]);
  return (
    <ConsoleProvider value={state}>
      <AlertsProvider>
        <PageShell page={page}>
          <Suspense key={cluster} fallback={<p>Loading</p>}>
            {choosePage(page)}
          </Suspense>
        </PageShell>
      </AlertsProvider>
    </ConsoleProvider>
  );
}

/** The chosen namespace is remembered for each cluster, as long as the tab is open. */
function useNamespace(cluster: string): readonly [string | undefined, (namespace: string | undefined) => void] {
  const item = `twinrun-namespace ${cluster}`;
  const [, setChanges] = useState(0);
  const change = useCallback(
    (namespace: string | undefined): void => {
      if (namespace === undefined) {
        sessionStorage.removeItem(item);
      } else {
        sessionStorage.setItem(item, namespace);
      }
      setChanges((count) => count + 1);
    },
    [item],
  );
  return [sessionStorage.getItem(item) ?? undefined, change];
}
