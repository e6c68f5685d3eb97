/** Alert for a page whose data is stale or unavailable, with the actions that the user can take. */
import { type ReactNode, useState } from "react";
import { type WatchedKind } from "../../api/console-protocol.ts";
import { writeAge } from "../../../lib/age.ts";
import { type Feed } from "../live-store.ts";
import { isOfCluster, useConsole, useFeedName, useNow } from "../live.tsx";
import { signOut } from "../api-client.ts";
import { Button } from "./button.tsx";
import { NoticeBox } from "./notice-box.tsx";

type FeedNoticeProps = { readonly feed: Feed<unknown>; readonly kind: WatchedKind };

export function FeedNotice({ feed, kind }: FeedNoticeProps): ReactNode {
  if (feed.phase === "away") {
    return <AwayNotice feed={feed} />;
  }
  return feed.phase === "refused" ? <RefusalNotice feed={feed} kind={kind} /> : null;
}

const sayAge = (liveAtMs: number, nowMs: number): string =>
  liveAtMs === 0 ? "" : ` This data is ${writeAge(Math.max(0, nowMs - liveAtMs))} old.`;

function AwayNotice({ feed: { says, liveAtMs } }: Pick<FeedNoticeProps, "feed">): ReactNode {
  const { store } = useConsole();
  const nowMs = useNow(1_000);
  const waitMs = store.nextAttemptAtMs - nowMs;
  return (
    <NoticeBox tone="danger" title={`${says}${sayAge(liveAtMs, nowMs)}`}>
      <p>
        VMs keep running without it. Failover needs the API server only if the quorum stores its records there
        (quorum.store=lease).
        {waitMs > 0 && ` The next attempt is in ${writeAge(waitMs)}.`}
      </p>
      {waitMs > 0 && (
        <Button
          look="link"
          onPress={() => {
            store.connectNow();
          }}
        >
          Try again now
        </Button>
      )}
    </NoticeBox>
  );
}

function RefusalNotice({ feed: { says, code, liveAtMs }, kind }: FeedNoticeProps): ReactNode {
  const nowMs = useNow();
  const { store, cluster, namespace } = useConsole();
  const name = useFeedName(kind);
  const plural = `${kind.replace(/y$/, "ie")}s`;
  const where = name.namespace === undefined ? cluster : `namespace ${name.namespace}`;
  return (
    <NoticeBox
      tone="danger"
      title={code === "NotFound" ? `${cluster} has no ${plural}.` : `You cannot see the ${plural} of ${where}.`}
    >
      <p>{says}</p>
      {liveAtMs !== 0 && <p>{sayAge(liveAtMs, nowMs)}</p>}
      {code === "Unauthorized" && <SignInAgain />}
      {code === "Forbidden" && name.namespace === namespace && !isOfCluster(kind) && <NamespaceForm />}
      {code !== "Unauthorized" && (
        <Button
          look="link"
          onPress={() => {
            store.watchAgain(name);
          }}
        >
          Try again
        </Button>
      )}
    </NoticeBox>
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
function NamespaceForm(): ReactNode {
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
