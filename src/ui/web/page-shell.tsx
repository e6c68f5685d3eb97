/** The layout around every page: navigation, cluster selector, current user, theme switch and version. */
import { type ReactNode, useEffect, useState } from "react";
import { version } from "../../../package.json";
import { navigate, PageLink, useConsole } from "./live.tsx";
import { fetchCurrentUser } from "./current-user.ts";
import { NAVIGATION, KeyboardShortcuts } from "./keyboard-shortcuts.tsx";
import { type PageRef, formatRoutePath } from "./route.ts";
import { signOut } from "./api-client.ts";
import { useAlerts } from "./alerts-context.tsx";

/** The entry of the navigation that a page belongs to. */
const findEntry = ({ tag }: PageRef): (typeof NAVIGATION)[number]["tag"] =>
  tag === "recover" || tag === "vault" ? "recovery" : (NAVIGATION.find((each) => each.tag === tag)?.tag ?? "machines");

export function PageShell({ page, children }: { readonly page: PageRef; readonly children: ReactNode }): ReactNode {
  return (
    <div className="tw-page">
      <a href="#content" className="tw-skip">
        Skip to content
      </a>
      <header className="tw-masthead">
        <PageLink to={{ tag: "overview" }} className="tw-brand">
          <img src="/icon.svg" alt="" width="26" height="26" />
          <span>Twinrun</span>
        </PageLink>
        <ClusterSelect page={page} />
        <NamespaceNote />
        <UserName />
        <ThemeButton />
        <SignOutButton />
      </header>
      <nav className="tw-nav" aria-label="Pages">
        <ul>
          {NAVIGATION.map(({ tag, label, key }) => (
            <li key={tag}>
              <PageLink
                to={{ tag }}
                aria-current={tag === findEntry(page) ? "page" : undefined}
                aria-keyshortcuts={`g ${key}`}
                aria-describedby={`count-${tag}`}
                ref={tag === findEntry(page) ? reveal : undefined}
              >
                {label}
                <AlertCount tag={tag} />
              </PageLink>
            </li>
          ))}
        </ul>
        <div className="tw-nav__foot">
          <KeyboardShortcuts />
          <small>Console {version}</small>
        </div>
      </nav>
      <main id="content" tabIndex={-1}>
        {children}
      </main>
    </div>
  );
}

/** On a phone the navigation is one row that scrolls. */
function reveal(link: HTMLAnchorElement | null): void {
  link?.closest("nav")?.scrollTo(link.offsetLeft - 0.4 * innerWidth, 0);
}

/** The number of problems on a page, in the colour of the worst. It describes the link instead of changing its name. */
function AlertCount({ tag }: { readonly tag: string }): ReactNode {
  const { alerts, isLive } = useAlerts();
  const own = isLive ? alerts.filter(({ area }) => tag === "alerts" || area === tag) : [];
  const count = tag === "machines" ? new Set(own.flatMap(({ vms }) => vms)).size : own.length;
  return (
    <span id={`count-${tag}`} className={`tw-count tw-count--${own[0]?.tone ?? "good"}`} aria-hidden="true">
      {count > 0 && (
        <>
          {count}
          <span hidden> to check</span>
        </>
      )}
    </span>
  );
}

function ClusterSelect({ page }: { readonly page: PageRef }): ReactNode {
  const { clusters, cluster } = useConsole();
  if (clusters.clusters.length < 2) {
    return <span className="tw-masthead__cluster">{cluster}</span>;
  }
  return (
    <select
      className="tw-masthead__cluster"
      aria-label="Cluster"
      value={cluster}
      onChange={({ target }) => {
        navigate(formatRoutePath({ cluster: target.value, page: { tag: findEntry(page) } }));
      }}
    >
      {clusters.clusters.map(({ name }) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}

function NamespaceNote(): ReactNode {
  const { namespace, setNamespace } = useConsole();
  return namespace === undefined ? null : (
    <span>
      Namespace {namespace}{" "}
      <button
        type="button"
        className="pf-v6-c-button pf-m-link"
        onClick={() => {
          setNamespace(undefined);
        }}
      >
        Show all
      </button>
    </span>
  );
}

/** Empty until the API server returns the user's name, which can differ between clusters. */
function UserName(): ReactNode {
  const { cluster } = useConsole();
  const [user, setUser] = useState("");
  useEffect(() => {
    let isCurrent = true;
    setUser("");
    fetchCurrentUser(cluster).then(
      (name) => {
        if (isCurrent) {
          setUser(name);
        }
      },
      () => undefined,
    );
    return () => {
      isCurrent = false;
    };
  }, [cluster]);
  return user === "" ? null : (
    <span className="tw-masthead__user" title={`Signed in as ${user}`}>
      {user}
    </span>
  );
}

function ThemeButton(): ReactNode {
  const [isDark, setDark] = useState(() => document.documentElement.classList.contains("pf-v6-theme-dark"));
  const toggle = (): void => {
    document.documentElement.classList.toggle("pf-v6-theme-dark", !isDark);
    localStorage.setItem("twinrun-theme", isDark ? "light" : "dark");
    setDark(!isDark);
  };
  return (
    <button
      type="button"
      className="tw-theme"
      aria-label={isDark ? "Use light colours" : "Use dark colours"}
      onClick={toggle}
    >
      <svg width="18" height="18" viewBox="0 0 18 18" aria-hidden="true">
        <circle cx="9" cy="9" r="7" />
        <path d="M9 2a7 7 0 0 1 0 14z" />
      </svg>
    </button>
  );
}

function SignOutButton(): ReactNode {
  const { clusters, cluster } = useConsole();
  return clusters.signsInWith === "address" ? null : (
    <button
      type="button"
      className="pf-v6-c-button pf-m-link"
      onClick={() => {
        void signOut(cluster).finally(() => {
          location.assign("/");
        });
      }}
    >
      Sign out
    </button>
  );
}
