/** The top of a page: where it is, its title, one sentence, and what can be done there. */
import { type ReactNode } from "react";
import { type Feed, isOutdated } from "../live-store.ts";
import { PageLink, useTitle } from "../live.tsx";
import { type MachineAddress } from "../route.ts";

type PageHeadProps = {
  readonly title: string;
  readonly sentence: string;
  /** The machine that the page is about. */
  readonly of?: MachineAddress | undefined;
  readonly children?: ReactNode;
};

export function PageHead({ title, sentence, of, children }: PageHeadProps): ReactNode {
  useTitle(title);
  return (
    <>
      {of !== undefined && (
        <nav aria-label="Where this is" className="tw-crumbs">
          <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span>{" "}
          <PageLink to={{ tag: "machine", ...of }}>{of.name}</PageLink>
        </nav>
      )}
      <header className="tw-head">
        <div>
          <h1>{title}</h1>
          <p className="tw-head__sentence">{sentence}</p>
        </div>
        {children !== undefined && <div className="tw-head__do">{children}</div>}
      </header>
    </>
  );
}

/** The sentence of a page whose machine is not there. */
export const sayMissing = (phase: string): string =>
  phase === "loading"
    ? "Loading"
    : phase === "live"
      ? "There is no protected machine of this name."
      : "Nothing is known of it.";

export const NOBODY_CAN_SAY = "How it is now, nobody can say from here.";

/** `sentence` is drawn from the feed's objects, so it holds only while they are as of now: an empty list is no all-clear. */
export const sayIfLive = ({ phase }: Feed<unknown>, sentence: string): string =>
  phase === "live" ? sentence : phase === "loading" ? "Loading" : NOBODY_CAN_SAY;

/** For a sentence that would otherwise be about the whole cluster. */
export const sayWhere = (namespace: string | undefined): string =>
  namespace === undefined ? "" : ` in namespace ${namespace}`;

/** The class of what shows these feeds: without colour if one of them is not as of now. */
export const classOfFeeds = (...feeds: readonly Feed<unknown>[]): string => (feeds.some(isOutdated) ? "tw-old" : "");
