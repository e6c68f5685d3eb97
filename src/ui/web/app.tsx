import { lazy, type ReactNode, Suspense, useCallback, useEffect, useMemo, useState } from "react";
import { type ConsoleClusters } from "../api/console-protocol.ts";
import { goTo, ConsoleProvider, useAddress } from "./live.tsx";
import { LiveStore } from "./live-store.ts";
import { MachinesPage } from "./pages/machines-page.tsx";
import { SignInPage } from "./pages/sign-in-page.tsx";
import { parsePath, type Place, type Route, writePath } from "./route.ts";
import { readClusters, takeTicket } from "./api-client.ts";
import { PageShell } from "./page-shell.tsx";

/** Pages that most visits do not need are loaded on first use. */
const ActivityPage = lazy(async () => ({ default: (await import("./pages/activity-page.tsx")).ActivityPage }));
const ChangePage = lazy(async () => ({ default: (await import("./pages/change-page.tsx")).ChangePage }));
const CreatePage = lazy(async () => ({ default: (await import("./pages/create-page.tsx")).CreatePage }));
const DoctorPage = lazy(async () => ({ default: (await import("./pages/doctor-page.tsx")).DoctorPage }));
const FaultsPage = lazy(async () => ({ default: (await import("./pages/faults-page.tsx")).FaultsPage }));
const IncidentsPage = lazy(async () => ({ default: (await import("./pages/incidents-page.tsx")).IncidentsPage }));
const MachinePage = lazy(async () => ({ default: (await import("./pages/machine-page.tsx")).MachinePage }));
const NodesPage = lazy(async () => ({ default: (await import("./pages/nodes-page.tsx")).NodesPage }));
const PointsPage = lazy(async () => ({ default: (await import("./pages/points-page.tsx")).PointsPage }));
const RecoverPage = lazy(async () => ({ default: (await import("./pages/recover-page.tsx")).RecoverPage }));
const RecoveryPage = lazy(async () => ({ default: (await import("./pages/recovery-page.tsx")).RecoveryPage }));
const ServicesPage = lazy(async () => ({ default: (await import("./pages/services-page.tsx")).ServicesPage }));
const SitesPage = lazy(async () => ({ default: (await import("./pages/sites-page.tsx")).SitesPage }));
const ProtectPage = lazy(async () => ({ default: (await import("./pages/protect-page.tsx")).ProtectPage }));
const ImportPage = lazy(async () => ({ default: (await import("./transfer/import-page.tsx")).ImportPage }));
const ExportPage = lazy(async () => ({ default: (await import("./transfer/export-page.tsx")).ExportPage }));
const ScreenPage = lazy(async () => ({ default: (await import("./pages/screen-page.tsx")).ScreenPage }));
const SerialPage = lazy(async () => ({ default: (await import("./pages/serial-page.tsx")).SerialPage }));
const YamlPage = lazy(async () => ({ default: (await import("./pages/yaml-page.tsx")).YamlPage }));

const PAGES = {
  machines: () => <MachinesPage />,
  services: () => <ServicesPage />,
  nodes: () => <NodesPage />,
  faults: () => <FaultsPage />,
  activity: () => <ActivityPage />,
  sites: () => <SitesPage />,
  recovery: () => <RecoveryPage />,
  incidents: () => <IncidentsPage />,
  doctor: () => <DoctorPage />,
  create: () => <CreatePage />,
  recover: () => <RecoverPage />,
  import: () => <ImportPage />,
  protect: () => <ProtectPage />,
} as const;

const MACHINE_PAGES = {
  machine: MachinePage,
  yaml: YamlPage,
  screen: ScreenPage,
  serial: SerialPage,
  export: ExportPage,
  points: PointsPage,
  change: ChangePage,
  check: DoctorPage,
} as const;

function choosePage(place: Place): ReactNode {
  if (!("name" in place)) {
    return PAGES[place.tag]();
  }
  const { tag, namespace, name } = place;
  const Page = MACHINE_PAGES[tag];
  return <Page key={`${namespace}/${name}`} namespace={namespace} name={name} />;
}

type Start = { readonly clusters?: ConsoleClusters; readonly trouble: string };

export function App(): ReactNode {
  const [{ clusters, trouble }, setStart] = useState<Start>({ trouble: "" });
  const [path = ""] = useAddress().split("?");
  const begin = async (): Promise<void> => {
    const refusal = await takeTicket().then(
      () => "",
      (error: unknown) => (error as Error).message,
    );
    setStart({ clusters: await readClusters(), trouble: refusal });
  };
  useEffect(() => {
    begin().catch((error: unknown) => {
      setStart({ trouble: (error as Error).message });
    });
  }, []);
  if (clusters === undefined) {
    return <p className="tw-starting">{trouble === "" ? "Loading" : trouble}</p>;
  }
  const route = parsePath(path);
  const { known, isSignedIn } = findCluster(clusters, route?.cluster);
  return isSignedIn ? (
    <SignedInApp
      clusters={clusters}
      route={route ?? { cluster: known, place: { tag: "machines" } }}
      isNamed={route !== undefined}
    />
  ) : (
    <SignInPage
      clusters={clusters}
      cluster={known}
      trouble={trouble}
      onSignedIn={() => {
        location.reload();
      }}
    />
  );
}

/** Returns the cluster in the URL, or the default one if the URL names no known cluster. */
function findCluster(
  { clusters, current = "" }: ConsoleClusters,
  asked: string | undefined,
): { readonly known: string; readonly isSignedIn: boolean } {
  const found = clusters.find(({ name }) => name === (asked ?? current));
  return { known: found?.name ?? current, isSignedIn: found?.isSignedIn === true };
}

type SignedInAppProps = { readonly clusters: ConsoleClusters; readonly route: Route; readonly isNamed: boolean };

function SignedInApp({ clusters, route, isNamed }: SignedInAppProps): ReactNode {
  const { cluster, place } = route;
  const store = useMemo(() => new LiveStore(), []);
  const [namespace, setNamespace] = useNamespace(cluster);
  const state = useMemo(
    () => ({ store, cluster, clusters, namespace, setNamespace }),
    [store, cluster, clusters, namespace, setNamespace],
  );
  useEffect(() => {
    if (!isNamed) {
      goTo(writePath({ cluster, place: { tag: "machines" } }), true);
    }
  }, [isNamed, cluster]);
  return (
    <ConsoleProvider value={state}>
      <PageShell place={place}>
        <Suspense key={cluster} fallback={<p>Loading</p>}>
          {choosePage(place)}
        </Suspense>
      </PageShell>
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
