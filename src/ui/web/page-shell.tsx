/** The layout around every page: navigation, cluster selector, current user, theme switch and version. */
import { type ReactNode, useEffect, useState } from "react";
import { version } from "../../../package.json";
import { goTo, PageLink, useConsole } from "./live.tsx";
import { readOwnUser } from "./own-user.ts";
import { NAVIGATION, PageKeys } from "./page-keys.tsx";
import { type Place, writePath } from "./route.ts";
import { signOut } from "./api-client.ts";

/** The entry of the navigation that a page belongs to. */
const findEntry = ({ tag }: Place): string =>
  tag === "recover" ? "recovery" : NAVIGATION.some((each) => each.tag === tag) ? tag : "machines";

export function PageShell({ place, children }: { readonly place: Place; readonly children: ReactNode }): ReactNode {
  return (
    <div className="tw-page">
      <a href="#content" className="tw-skip">
        Skip to content
      </a>
      <header className="tw-masthead">
        <PageLink to={{ tag: "machines" }} className="tw-brand">
          <img src="/icon.svg" alt="" width="26" height="26" />
          Twinrun
        </PageLink>
        <ClusterChoice />
        <NamespaceNote />
        <UserName />
        <ThemeButton />
        <SignOutButton />
      </header>
      <nav className="tw-nav" aria-label="Pages">
        <ul>
          {NAVIGATION.map(({ tag, says, key }) => (
            <li key={tag}>
              <PageLink
                to={{ tag }}
                aria-current={tag === findEntry(place) ? "page" : undefined}
                aria-keyshortcuts={`g ${key}`}
              >
                {says}
              </PageLink>
            </li>
          ))}
        </ul>
        <div className="tw-nav__foot">
          <PageKeys />
          <small>Console {version}</small>
        </div>
      </nav>
      <main id="content" tabIndex={-1}>
        {children}
      </main>
    </div>
  );
}

function ClusterChoice(): ReactNode {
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
        goTo(writePath({ cluster: target.value, place: { tag: "machines" } }));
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
    let isWanted = true;
    setUser("");
    readOwnUser(cluster).then(
      (name) => {
        if (isWanted) {
          setUser(name);
        }
      },
      () => undefined,
    );
    return () => {
      isWanted = false;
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
  const turn = (): void => {
    document.documentElement.classList.toggle("pf-v6-theme-dark", !isDark);
    localStorage.setItem("twinrun-theme", isDark ? "light" : "dark");
    setDark(!isDark);
  };
  return (
    <button
      type="button"
      className="tw-theme"
      aria-label={isDark ? "Use light colours" : "Use dark colours"}
      onClick={turn}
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
