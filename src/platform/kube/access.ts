/**
 * API server address and credentials, from a pod's service account or a kubeconfig.
 *
 * Files are read again at least once a minute and after the server refused their content, so that rotated tokens and
 * certificates are used without a restart.
 *
 * Why not the KubeConfig of @kubernetes/client-node for everything: importing any part of it costs a process 85 MiB (the
 * OpenAPI models come with it), which is more than a node's agent needs for all its work. It is imported only for a kubeconfig
 * whose user has an auth-provider; a pod never has one.
 */
import { existsSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import { delimiter, join } from "node:path";
import type { Access } from "./server-access.ts";
import { openKubeconfig } from "./kubeconfig.ts";
import { accessUnusable } from "./kube-failure.ts";
import { ExecCredentialProvider } from "./exec-credentials.ts";
import { formatHostPort } from "../../lib/host-port.ts";

export type { Access } from "./server-access.ts";

export type AccessSource = {
  /** Throws {@link KubeFailure} AccessUnusable. */
  read(): Promise<Access>;
  /**
   * Invalidates credentials that the server rejected, so that the next call reloads them. Concurrent requests are
   * rejected one after another, so credentials that were already replaced are ignored.
   */
  invalidate(rejected?: Access): void;
};

const serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount";
const reloadIntervalMs = 60_000;

/** Uses KUBECONFIG, else `~/.kube/config`, else the service account of the pod, in the same order as kubectl. */
export function findAccess(environment: NodeJS.ProcessEnv = process.env): AccessSource {
  const paths = (environment["KUBECONFIG"] ?? "").split(delimiter).filter((path) => path !== "");
  if (paths.length > 0) {
    return openKubeconfigs(paths);
  }
  const defaultPath = join(homedir(), ".kube", "config");
  return existsSync(defaultPath) ? openKubeconfigs([defaultPath]) : openServiceAccount(serviceAccount, environment);
}

export function openKubeconfigs(paths: readonly string[], context?: string): AccessSource {
  const execProvider = new ExecCredentialProvider();
  return cacheAccess(
    () => openKubeconfig(paths, context, execProvider),
    () => execProvider.invalidate(),
  );
}

/** Opens the pod's own service account; `directory` holds `token`, `ca.crt` and `namespace`. */
export function openServiceAccount(directory: string, environment: NodeJS.ProcessEnv = process.env): AccessSource {
  return cacheAccess(() => Promise.resolve().then(() => readServiceAccount(directory, environment)));
}

function readServiceAccount(directory: string, environment: NodeJS.ProcessEnv): Access {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = "443" } = environment;
  if (host === undefined || host === "") {
    throw accessUnusable(
      "there is no kubeconfig and this is not a pod",
      "set KUBECONFIG to the file that kubectl uses, or run in a pod that mounts its service account",
    );
  }
  const read = (name: string): string => {
    try {
      return readFileSync(join(directory, name), "utf8");
    } catch (cause) {
      const remedy = "let the pod mount the token of its service account (automountServiceAccountToken)";
      throw accessUnusable(`${join(directory, name)} cannot be read`, remedy, cause);
    }
  };
  const namespacePath = join(directory, "namespace");
  return {
    server: new URL(`https://${formatHostPort({ host, port })}`),
    tls: { ca: read("ca.crt") },
    headers: { authorization: `Bearer ${read("token").trim()}` },
    isBalanced: true,
    namespace: existsSync(namespacePath) ? readFileSync(namespacePath, "utf8").trim() : undefined,
  };
}

/** Caches the result for a minute. The kubelet rotates a token when a fifth of its lifetime is left. */
function cacheAccess(read: () => Promise<Access>, onInvalidate: () => void = () => undefined): AccessSource {
  let access: Promise<Access> | undefined;
  let latest: Access | undefined;
  let readAtMs = 0;
  return {
    read: () => {
      if (access === undefined || performance.now() - readAtMs > reloadIntervalMs) {
        readAtMs = performance.now();
        const reading = read();
        access = reading;
        latest = undefined;
        reading.then(
          (found) => {
            latest = access === reading ? found : latest;
          },
          () => {
            access = access === reading ? undefined : access;
          },
        );
      }
      return access;
    },
    invalidate: (rejected) => {
      if (rejected === undefined || rejected.headers === latest?.headers) {
        access = undefined;
        onInvalidate();
      }
    },
  };
}
