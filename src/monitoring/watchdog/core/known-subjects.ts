/** Subjects that can be acknowledged: incidents and, ahead of maintenance, anything that the watchdog monitors. */
import type { WatchState } from "./watch-state.ts";
import type { WatchedSites } from "./watched-nodes.ts";

export function listKnownSubjects(state: WatchState, sites: WatchedSites = {}): readonly string[] {
  const { incidents, past, sources, everRan } = state;
  const configured = Object.entries(sites).flatMap(([site, names]) => names.map((name) => ({ name, site })));
  const nodes = [...configured, ...sources.flatMap(({ news: report }) => report?.nodes ?? [])];
  return [
    ...["everything", "quorum"],
    ...[...incidents, ...past].map(({ subject }) => subject),
    ...sources.map(({ name }) => name),
    ...nodes.flatMap(({ name, site }) => [`node/${name}`, `site/${site}`]),
    ...everRan.map((guest) => `guest/${guest}`),
  ];
}
