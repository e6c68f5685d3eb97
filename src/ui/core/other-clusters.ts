/** Selection and summaries of the other clusters that the VM list watches. */
import type { ConsoleClusters } from "../api/console-protocol.ts";
import { type SummarizedVm, type Tone, TONES } from "./protection-summary.ts";

/** Each uses one of a tab's few watches, and streams all its ProtectedVMs. */
const WATCHED_MAX = 8;

export type OtherCluster = { readonly name: string; readonly tag: "watched" | "unwatched" | "signedOut" };

/**
 * `opened` lists the clusters that the user has opened, latest first. A local console watches no others, because the
 * first request to a kubeconfig context may start its credential plugin.
 */
export function listOtherClusters(
  { clusters, signsInWith }: ConsoleClusters,
  current: string,
  opened: readonly string[],
): readonly OtherCluster[] {
  const others = clusters.filter(({ name }) => name !== current);
  const usable = others.filter(({ isSignedIn }) => isSignedIn).map(({ name }) => name);
  const candidates = new Set([
    ...opened.filter((name) => usable.includes(name)),
    ...(signsInWith === "token" ? usable : []),
  ]);
  const watched = [...candidates].slice(0, WATCHED_MAX);
  return others.map(({ name, isSignedIn }) => ({
    name,
    tag: watched.includes(name) ? "watched" : isSignedIn ? "unwatched" : "signedOut",
  }));
}

export function summarizeCluster(machines: readonly SummarizedVm[]): { readonly tone: Tone; readonly message: string } {
  const count = (tone: Tone): number => machines.filter(({ summary }) => summary.tone === tone).length;
  const [needsAttention, recovering, good] = [count("needsAttention"), count("pending"), count("good")];
  const parts = [
    [count("down"), "down"],
    [count("unknown"), "unknown"],
    [needsAttention, needsAttention === 1 ? "needs attention" : "need attention"],
    [recovering, "not protected yet"],
    [count("off"), "not running"],
    [good, "protected"],
  ] as const;
  const labels = parts.filter(([number]) => number > 0).map((part) => part.join(" "));
  const tone = TONES.find((each) => each !== "off" && count(each) > 0) ?? "off";
  return { tone, message: labels.length === 0 ? "No VM is protected" : labels.join(", ") };
}
