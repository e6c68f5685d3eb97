/** The paths that a change has touched, according to git. */
import { execFileSync } from "node:child_process";

export type Change = { readonly description: string; readonly paths: readonly string[] };

const DAY_SECONDS = 24 * 60 * 60;

const git = (cwd: string, ...args: string[]): string =>
  execFileSync("git", args, { cwd, encoding: "utf8", stdio: "pipe", maxBuffer: 2 ** 28 }).trim();

/** Includes what is not committed, and both names of a moved file. `base` is the commit or branch that the change starts from. */
export function readChange(root: string, base = "origin/main"): Change {
  const forkPoint = findForkPoint(root, base);
  const lists = [
    forkPoint === undefined ? readLastDay(root) : "",
    git(root, "diff", "-z", "--name-only", "--no-renames", forkPoint ?? "HEAD", "--"),
    git(root, "ls-files", "-z", "--others", "--exclude-standard"),
  ];
  return {
    description:
      forkPoint === undefined
        ? "the commits of the last day, because the base is unknown"
        : `the changes since ${base}`,
    paths: [...new Set(lists.flatMap((list) => list.split("\0")))].filter((path) => path !== "").sort(),
  };
}

/** Undefined if git does not know `base`, or if it already contains HEAD, as in a fresh clone. */
function findForkPoint(root: string, base: string): string | undefined {
  try {
    const commit = git(root, "merge-base", "--end-of-options", base, "HEAD");
    return commit === git(root, "rev-parse", "HEAD") ? undefined : commit;
  } catch {
    return undefined;
  }
}

/**
 * The day ends with the newest commit, so that a later run selects the same. A merge counts with all that it brings in, and the
 * first commit of a shallow clone with all of its files.
 */
function readLastDay(root: string): string {
  const since = `--max-age=${Number(git(root, "log", "-1", "--format=%ct")) - DAY_SECONDS}`;
  return git(root, "log", since, "--first-parent", "-m", "--root", "-z", "--name-only", "--no-renames", "--format=");
}
