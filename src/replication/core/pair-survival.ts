/** The failures that a pair store survives now, in the words of the status, `doctor` and the console. */
import type { PairStoreReport } from "./pair-store-report.ts";

export type PairSurvival = {
  readonly survivesEitherServer: boolean;
  /** There is no witness, and the loss of one more link causes split brain. */
  readonly isOnLastLink: boolean;
  readonly message: string;
};

export function evaluateSurvival(report: PairStoreReport): PairSurvival {
  const { standing, claimants, links, witness, isPeerConnected } = report;
  const survivesEitherServer = standing === "Paired" && claimants.length === 2;
  const linksDown = isPeerConnected ? links.filter(({ isUp }) => !isUp) : [];
  const isOnLastLink = witness.kind === "none" && standing === "Paired" && links.length - linksDown.length < 2;
  const sentences = [
    describeSurvival(report),
    ...(survivesEitherServer ? [] : [describeCause(report)]),
    ...linksDown.map(({ address }) => `The link to ${address} is down.`),
    ...(witness.kind === "none" ? [describeSplitBrain(report, isOnLastLink)] : []),
  ];
  return { survivesEitherServer, isOnLastLink, message: sentences.join(" ") };
}

function describeSurvival({ node, peerNode, standing, leader, claimants, witness }: PairStoreReport): string {
  if (standing === "Waiting") {
    return `No VM can start or fail over on ${node} now.`;
  }
  const [survivor, second] = standing === "Sole" ? [leader] : claimants;
  if (survivor === undefined) {
    return "The pair does not survive the loss of either server now.";
  }
  if (second === undefined) {
    const other = (survivor === node ? peerNode : node) ?? "the other server";
    return `The pair survives the loss of ${other}, but not of ${survivor}.`;
  }
  return witness.kind === "none"
    ? "The pair survives the loss of either server."
    : "The pair survives the loss of either server, of all links between them, or of the witness.";
}

function describeCause({ node, peerNode, claimants, isPeerConnected, witness, problem }: PairStoreReport): string {
  if (problem !== undefined) {
    return `Cause: ${problem}.`;
  }
  if (!isPeerConnected) {
    return `Cause: ${node} has no connection to ${peerNode ?? "a second server"}.`;
  }
  if (witness.problem !== undefined) {
    return `Cause on ${node}: ${witness.problem}.`;
  }
  const suspect = claimants.includes(node) ? (peerNode ?? node) : node;
  return `If this lasts, check the disks, and that ${suspect} reaches the same witness as the other server.`;
}

/** Takes a message of {@link evaluateSurvival}, and returns the server that could continue alone if the other could not. */
export const findSoleSurvivor = (message: string): string | undefined =>
  /^The pair survives the loss of .*?, but not of (\S+)[.](?: |$)/.exec(message)?.[1];

/** Takes a message of {@link evaluateSurvival}, and returns the remedy if it names the witness as the cause. */
export function findWitnessRemedy(message: string): string | undefined {
  const node = /Cause on (\S+): /.exec(message)?.[1];
  return node === undefined ? undefined : `restore the witness, or the access of ${node} to it`;
}

function describeSplitBrain({ isPeerConnected }: PairStoreReport, isOnLastLink: boolean): string {
  if (!isPeerConnected) {
    return "There is no witness: if the other server is only cut off, both may be running the VMs (split brain).";
  }
  const links = isOnLastLink ? "the last link" : "all links";
  return `There is no witness: cutting ${links} between the servers causes split brain.`;
}
