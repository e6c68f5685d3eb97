/** Alert for a page whose data is stale or unavailable, with the actions that the user can take. */
import { type ReactNode, useState } from "react";
import type { WatchedKind } from "../../api/console-protocol.ts";
import { formatAge } from "../../../lib/age.ts";
import type { Feed } from "../live-store.ts";
import { isClusterScoped, useConsole, useFeedName, useNow } from "../live.tsx";
import { signOut } from "../api-client.ts";
import { Button } from "./button.tsx";
import { AlertBox } from "./alert-box.tsx";

type FeedAlertProps = { readonly feed: Feed<unknown>; readonly kind: WatchedKind };

export function FeedAlert({ feed, kind }: FeedAlertProps): ReactNode {
  if (feed.phase === "away") {
    return <UnreachableAlert feed={feed} />;
  }
  return feed.phase === "refused" ? <RefusalAlert feed={feed} kind={kind} /> : null;
}

const formatDataAge = (liveAtMs: number, nowMs: number): string =>
  liveAtMs === 0 ? "" : ` This data is ${formatAge(Math.max(0, nowMs - liveAtMs))} old.`;

function UnreachableAlert({ feed: { message, liveAtMs } }: Pick<FeedAlertProps, "feed">): ReactNode {
  const { store } = useConsole();
  const nowMs = useNow(1_000);
  const waitMs = store.nextAttemptAtMs - nowMs;
  return (
    <AlertBox tone="danger" title={`${message}${formatDataAge(liveAtMs, nowMs)}`}>
      <p>
        VMs keep running without it, and can fail over.
        {waitMs > 0 && ` The next attempt is in ${formatAge(waitMs)}.`}
      </p>
      {waitMs > 0 && (
        <Button
          variant="link"
          onPress={() => {
            store.connectNow();
          }}
        >
          Try again now
        </Button>
      )}
    </AlertBox>
  );
}

function RefusalAlert({ feed: { message, code, liveAtMs }, kind }: FeedAlertProps): ReactNode {
  const nowMs = useNow();
  const { store, cluster, namespace } = useConsole();
  const name = useFeedName(kind);
  const plural = `${kind.replace(/y$/, "ie")}s`;
  const where = name.namespace === undefined ? cluster : `namespace ${name.namespace}`;
  return (
    <AlertBox
      tone="danger"
      title={code === "NotFound" ? `${cluster} has no ${plural}.` : `You cannot see the ${plural} of ${where}.`}
    >
      <p>{message}</p>
      {liveAtMs !== 0 && <p>{formatDataAge(liveAtMs, nowMs)}</p>}
      {code === "Unauthorized" && <SignInAgain />}
      {code === "Forbidden" && name.namespace === namespace && !isClusterScoped(kind) && <NamespaceForm />}
      {code !== "Unauthorized" && (
        <Button
          variant="link"
          onPress={() => {
            store.retryWatch(name);
          }}
        >
          Try again
        </Button>
      )}
    </AlertBox>
  );
}

function SignInAgain(): ReactNode {
  const { cluster } = useConsole();
  return (
    <Button
      onPress={() => {
        void signOut(cluster)
          .catch(() => undefined)
          .finally(() => {
            location.reload();
          });
      }}
    >
      Sign in again
    </Button>
  );
}

/** Namespace input for users who have permissions in only some namespaces. */
export function NamespaceForm(): ReactNode {
  const { setNamespace } = useConsole();
  const [name, setName] = useState("");
  return (
    <form
      className="tw-filter"
      onSubmit={(event) => {
        event.preventDefault();
        setNamespace(name.trim() || undefined);
      }}
    >
      <input
        aria-label="Your namespace"
        placeholder="Your namespace"
        value={name}
        onChange={({ target }) => {
          setName(target.value);
        }}
      />
      <button type="submit" className="pf-v6-c-button pf-m-secondary">
        Open
      </button>
    </form>
  );
}
