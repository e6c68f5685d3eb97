/** A release tags its repository, so tests release from one of their own. */
import { run } from "../../config/release/commands.ts";

/** Commits everything in `directory`, which becomes a repository if it is none. Returns the commit. */
export function commitAll(directory: string): string {
  const settings = ["user.name=Test", "user.email=test@example.org", "commit.gpgSign=false"];
  const git = (...args: string[]): string =>
    run("git", [...settings.flatMap((setting) => ["-c", setting]), ...args], { cwd: directory });
  git("init");
  git("add", "--all");
  git("commit", "--message=Test");
  return git("rev-parse", "HEAD");
}
