/**
 * `make scores`: replays recordings through the monitor, and prints what it missed and its scores.
 *
 * usage: node test/monitoring/main.ts [FILE...]      without files, those in test/monitoring/recordings
 */
import { type Evaluation, evaluateRecording } from "./evaluation.ts";
import { listCommittedRecordings, loadRecording } from "./recording-files.ts";
import { formatScores } from "./score-table.ts";

function evaluateFile(path: string): Evaluation {
  try {
    return evaluateRecording(loadRecording(path));
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    process.stderr.write(
      `scores: ${path} cannot be evaluated: ${why}. RECORDINGS names files that make recordings wrote.\n`,
    );
    return process.exit(2);
  }
}

const given = process.argv.slice(2);
const evaluations = (given.length === 0 ? listCommittedRecordings() : given).map(evaluateFile);
const lines = formatScores({
  runs: evaluations.flatMap(({ runs }) => runs),
  controls: evaluations.flatMap(({ controls }) => controls),
  incomplete: evaluations.flatMap(({ incomplete }) => incomplete),
});
process.stdout.write(`${lines.length === 0 ? "no complete run is recorded yet" : lines.join("\n")}\n`);
