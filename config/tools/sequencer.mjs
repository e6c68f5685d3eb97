/**
 * Without times of an earlier run, Jest starts small files last. The scenarios are a small file that takes a fifth of `make unit`,
 * and would then run while the other workers are idle.
 */
import sequencer from "@jest/test-sequencer";

const isSlow = ({ path }) => path.endsWith("/scenarios.test.ts");

export default class SlowFirst extends (sequencer.default ?? sequencer) {
  sort(tests) {
    return super.sort(tests).sort((a, b) => isSlow(b) - isSlow(a));
  }
}
