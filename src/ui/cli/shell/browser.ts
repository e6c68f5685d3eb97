/** Opens a secret URL in a browser. Other users can read a process's arguments, so these name a private file that redirects. */
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";

const FILE_LIFETIME_MS = 120_000;

/** Does nothing where that is not possible. The file is removed when `signal` is aborted, at the latest. */
export function openBrowser(url: string, environment: NodeJS.ProcessEnv, signal: AbortSignal): void {
  const isMac = process.platform === "darwin";
  const hasDisplay = isMac || (environment["DISPLAY"] ?? environment["WAYLAND_DISPLAY"] ?? "") !== "";
  const path = hasDisplay ? writeRedirect(url, signal) : undefined;
  if (path !== undefined) {
    spawn(isMac ? "open" : "xdg-open", [path], { detached: true, stdio: "ignore" })
      .on("error", () => undefined)
      .unref();
  }
}

function writeRedirect(url: string, signal: AbortSignal): string | undefined {
  try {
    // A browser from a snap, as on Ubuntu, has its own /tmp and cannot read hidden directories.
    const parent = existsSync(join(homedir(), "snap")) ? homedir() : tmpdir();
    const directory = mkdtempSync(join(parent, "twinrun-console-"));
    const remove = (): void => {
      rmSync(directory, { recursive: true, force: true });
    };
    signal.addEventListener("abort", remove);
    setTimeout(remove, FILE_LIFETIME_MS).unref();
    const path = join(directory, "open.html");
    writeFileSync(path, `<!doctype html><meta http-equiv="refresh" content="0;url=${url}">\n`, { mode: 0o600 });
    return path;
  } catch {
    return undefined; // The user can still open the printed URL.
  }
}
