// macOS limits socket paths to 103 bytes. Its default temporary directory uses half of that, and is behind a symlink.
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
  // Generous, for busy hosts. Speed is measured by `make bench`.
  testTimeout: 180_000,
};
