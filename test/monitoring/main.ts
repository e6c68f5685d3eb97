/**
 * `make scores`: replays recordings through the monitor, and prints what it missed and its scores.
 *
 * usage: node test/monitoring/main.ts [FILE...]      without files, those in test/monitoring/recordings
 */
import { type Judgement, judgeRecording } from "./judge.ts";
import { listKeptRecordings, loadRecording } from "./recording-files.ts";
import { writeScores } from "./score-table.ts";

function judgeFile(path: string): Judgement {
  try {
    return judgeRecording(loadRecording(path));
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    process.stderr.write(
      `scores: ${path} cannot be evaluated: ${why}. RECORDINGS names files that make recordings wrote.\n`,
    );
    return process.exit(2);
  }
}

const given = process.argv.slice(2);
const judgements = (given.length === 0 ? listKeptRecordings() : given).map(judgeFile);
const lines = writeScores({
  runs: judgements.flatMap(({ runs }) => runs),
  calms: judgements.flatMap(({ calms }) => calms),
  broken: judgements.flatMap(({ broken }) => broken),
});
process.stdout.write(`${lines.length === 0 ? "no complete run is recorded yet" : lines.join("\n")}\n`);
