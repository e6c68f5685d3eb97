/** Page header: breadcrumbs, title, a one-sentence summary, and actions. */
import type { ReactNode } from "react";
import { type Feed, isOutdated } from "../live-store.ts";
import { PageLink, useTitle } from "../live.tsx";
import type { VmAddress } from "../route.ts";

type PageHeadProps = {
  readonly title: string;
  readonly description: string;
  /** The VM that the page is about. */
  readonly of?: VmAddress | undefined;
  readonly children?: ReactNode;
};

export function PageHead({ title, description, of, children }: PageHeadProps): ReactNode {
  useTitle(title);
  return (
    <>
      {of !== undefined && (
        <nav aria-label="Breadcrumb" className="tw-crumbs">
          <PageLink to={{ tag: "machines" }}>Virtual machines</PageLink> <span aria-hidden="true">›</span>{" "}
          <PageLink to={{ tag: "machine", ...of }}>{of.name}</PageLink>
        </nav>
      )}
      <header className="tw-head">
        <div>
          <h1>{title}</h1>
          <p className="tw-head__sentence">{description}</p>
        </div>
        {children !== undefined && <div className="tw-head__actions">{children}</div>}
      </header>
    </>
  );
}

/** The summary of a page whose VM was not found. */
export const formatMissingVm = (phase: string): string =>
  phase === "loading"
    ? "Loading"
    : phase === "live"
      ? "There is no protected VM with this name."
      : "No information is available.";

export const STATE_UNKNOWN_MESSAGE = "Current state unknown.";

/**
 * The summary is derived from the feed's objects, so it is valid only while the feed is live: an empty list proves nothing.
 */
export const summaryIfLive = ({ phase }: Feed<unknown>, description: string): string =>
  phase === "live" ? description : phase === "loading" ? "Loading" : STATE_UNKNOWN_MESSAGE;

/** Qualifies a sentence that would otherwise apply to the entire cluster. */
export const formatNamespaceSuffix = (namespace: string | undefined): string =>
  namespace === undefined ? "" : ` in namespace ${namespace}`;

/** The CSS class that greys out content if one of these feeds is stale. */
export const classOfFeeds = (...feeds: readonly Feed<unknown>[]): string => (feeds.some(isOutdated) ? "tw-stale" : "");
