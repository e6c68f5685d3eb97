/** The standby's host has a certificate that its peers refuse: the guest serves alone until the right one is in its place. */
import { expect, test } from "@jest/globals";
import { copyFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ensureCaDirectory, issueCertificate } from "../../src/platform/net/pki.ts";
import type { Cluster } from "../lab/cluster.ts";
import type { Lab } from "../lab/hosts.ts";
import { waitForReplies } from "../lab/load.ts";
import type { TlsFiles } from "../../src/lib/endpoint.ts";
import { expectUnnoticed } from "./guest-scenario.ts";
import { sharePair } from "./shared-pair.ts";

const waitTimeoutMs = 300_000;
const withPair = sharePair({});

type WrongCertificate = {
  readonly name: string;
  readonly issue: (lab: Lab) => Promise<TlsFiles>;
  /** The problem that the agent on A reports for its links to B. */
  readonly linkOfA: RegExp;
  /** The problem in the condition of the engine on B. */
  readonly namedByB: readonly string[];
};

test.each<WrongCertificate>([
  {
    name: "a foreign CA",
    issue: async (lab) => {
      const directory = join(lab.diskDirectory("b"), "foreign-pki");
      await ensureCaDirectory(directory);
      return issueCertificate(directory, { identity: { service: "node", name: "host-b" } });
    },
    linkOfA: /10\.77\.\d\.2.*(SELF_SIGNED_CERT|UNABLE_TO_|CERT_SIGNATURE_FAILURE)/,
    namedByB: ["node-host-b.crt", "ca.crt"],
  },
  {
    name: "the right CA but another node's name",
    issue: (lab) =>
      issueCertificate(join(lab.diskDirectory("q"), "pki"), { identity: { service: "node", name: "host-x" } }),
    linkOfA: /twinrun:\/\/node\/host-b.*twinrun:\/\/node\/host-x/,
    namedByB: ["node-host-b.crt", "twinrun://node/host-x"],
  },
])(
  "a standby with a certificate of $name is refused, and accepted with the right one",
  ({ issue, linkOfA, namedByB }) =>
    withPair((pair) =>
      expectUnnoticed(pair, async (witnesses) => {
        const { lab, cluster, guest } = pair;
        const right = backUp(cluster.tls.b);
        await cluster.agents.b.stop();
        replaceCertificate(cluster.tls.b, await issue(lab));
        cluster.startAgent("b");

        await cluster.waitForProblem("b", guest.name, { type: "InSync", names: namedByB }, waitTimeoutMs / 4);
        await waitForLinkProblem(cluster, linkOfA);
        await waitForReplies(witnesses, 20, waitTimeoutMs / 4);
        expect(await cluster.readGuest(guest.name)).toMatchObject({ primary: "a", isProtected: false });

        replaceCertificate(cluster.tls.b, right);
        await cluster.waitUntilProtected(waitTimeoutMs / 4);
      }),
    ),
  waitTimeoutMs,
);

type KeyPair = Pick<TlsFiles, "certPath" | "keyPath">;

function backUp({ certPath, keyPath }: KeyPair): KeyPair {
  const aside = { certPath: `${certPath}.right`, keyPath: `${keyPath}.right` };
  copyFileSync(certPath, aside.certPath);
  copyFileSync(keyPath, aside.keyPath);
  return aside;
}

/** Replaces it as a renewal tool would: by rename, the key first. */
function replaceCertificate(target: KeyPair, replacement: KeyPair): void {
  for (const part of ["keyPath", "certPath"] as const) {
    copyFileSync(replacement[part], `${target[part]}.new`);
    renameSync(`${target[part]}.new`, target[part]);
  }
}

async function waitForLinkProblem(cluster: Cluster, expected: RegExp): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs / 4;
  for (;;) {
    const links = (await cluster.readAgent("a"))?.links ?? [];
    if (links.length > 0 && links.every(({ problem }) => expected.test(problem ?? ""))) {
      return;
    }
    if (Date.now() > deadlineMs) {
      throw new Error(`the links of A do not say ${String(expected)}: ${JSON.stringify(links)}`);
    }
    await sleep(50);
  }
}
