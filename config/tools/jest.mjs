// The path of a socket has at most 103 bytes on macOS, whose own temporary directory takes half of them and is behind a link.
if (process.platform === "darwin") {
  process.env.TMPDIR = "/private/tmp";
}

/** Jest in ESM mode; tests and production strip types the same way. */
export default {
  rootDir: "../..",
  testEnvironment: "<rootDir>/config/tools/environment.mjs",
  globalTeardown: "<rootDir>/config/tools/teardown.mjs",
  testSequencer: "<rootDir>/config/tools/sequencer.mjs",
  extensionsToTreatAsEsm: [".ts"],
  transform: { "[.]ts$": "<rootDir>/config/tools/strip-types.mjs" },
  testMatch: ["<rootDir>/src/**/*.test.ts", "<rootDir>/test/**/*.test.ts"],
  testPathIgnorePatterns: process.platform === "linux" ? [] : ["[.]system[.]test[.]ts$"],
  modulePathIgnorePatterns: ["<rootDir>/node_modules/"],
  watchman: false,
  // For a machine that has other things to do; what must be quick is measured by its own test.
  testTimeout: 180_000,
};
