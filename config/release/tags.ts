/** The git tag vVERSION is the record of a release. `make release` publishes nothing without it, so there is no list to update. */
import { ReleaseFailure, run } from "./commands.ts";
import { checkout, readVersion, VERSION_PATTERN } from "./version.ts";

export type ReleasedVersion = {
  /** What tests and pages call it: the version, unless a later commit was released under that version too. */
  readonly name: string;
  readonly version: string;
  readonly ref: string;
};

/** Releases that upgrade only through 0.5.0. Tests of stored data and benchmarks still build them. */
const SUPERSEDED: readonly ReleasedVersion[] = [
  { name: "0.1.0-early", version: "0.1.0", ref: "ffce80a" },
  { name: "0.1.0", version: "0.1.0", ref: "377fd027" },
  { name: "0.2.0", version: "0.2.0", ref: "e31a8035" },
  { name: "0.3.0", version: "0.3.0", ref: "c0a902cc" },
  { name: "0.4.0", version: "0.4.0", ref: "13b69404" },
];

/** Released before there were tags. */
const UNTAGGED: readonly ReleasedVersion[] = [...SUPERSEDED, { name: "0.5.0", version: "0.5.0", ref: "e826a7c9" }];

const git = (cwd: string, ...args: string[]): string[] =>
  run("git", args, { cwd })
    .split("\n")
    .filter((line) => line !== "");

/** Oldest first. `filter` has options of `git tag`. */
function listReleases(root: string, ...filter: string[]): ReleasedVersion[] {
  const tags = git(root, "tag", "--list", "--sort=creatordate", ...filter);
  const releases = tags.filter((tag) => new RegExp(`^v${VERSION_PATTERN}$`).test(tag));
  return [...UNTAGGED, ...releases.map((ref) => ({ name: ref.slice(1), version: ref.slice(1), ref }))];
}

/** The releases that users can upgrade from. */
export function listEarlierReleases(root = checkout): ReleasedVersion[] {
  return listReleases(root, "--merged", "HEAD").filter(
    (release) => !SUPERSEDED.includes(release) && release.version !== readVersion(root),
  );
}

/** Returns the Git reference of the release `name`. Any other text is taken to be a reference already. */
export const resolveRelease = (name: string): string =>
  listReleases(checkout).find((release) => release.name === name)?.ref ?? name;

const findRelease = (root: string, version: string): ReleasedVersion | undefined =>
  listReleases(root).findLast((release) => release.version === version);

/** The chart's files that differ from the release of `version`, committed or not. Empty if that version is not released. */
export function listChartChanges(version: string, root = checkout): string[] {
  const release = findRelease(root, version);
  return release === undefined
    ? []
    : [
        ...git(root, "diff", "--name-only", release.ref, "--", "charts"),
        ...git(root, "ls-files", "--others", "--exclude-standard", "charts"),
      ];
}

/** Returns the commit. Throws unless the checkout equals that commit, and no other commit was released under its version. */
export function validateCheckout(root = checkout): string {
  const version = readVersion(root);
  const [change] = git(root, "status", "--porcelain", "--untracked-files=normal");
  if (change !== undefined) {
    throw new ReleaseFailure({ code: "UncommittedChanges" }, `the checkout has changes (${change}): commit them first`);
  }
  const resolve = (ref: string): string => run("git", ["rev-parse", `${ref}^{commit}`], { cwd: root });
  const release = findRelease(root, version);
  if (release !== undefined && resolve(release.ref) !== resolve("HEAD")) {
    throw new ReleaseFailure(
      { code: "AlreadyReleased" },
      `${version} was released from another commit: check out ${release.ref}, or raise version in package.json and run make generate`,
    );
  }
  return resolve("HEAD");
}

/** Tags `commit`, which the release was built from. */
export function recordRelease(commit: string, root = checkout): void {
  if (validateCheckout(root) !== commit) {
    throw new ReleaseFailure({ code: "UncommittedChanges" }, "HEAD moved during the build: run make release again");
  }
  const version = readVersion(root);
  if (findRelease(root, version) === undefined) {
    git(root, "tag", "--no-sign", `v${version}`, commit);
  }
}
