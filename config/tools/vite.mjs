/** Vite configuration: `make console` builds the web console (src/ui/web) into build/console. */
import { join } from "node:path";

const root = join(import.meta.dirname, "../..");

// Vite bundles the development build of React for any other value, such as the "test" that a test runner passes on.
process.env.NODE_ENV = "production";

export default {
  root: join(root, "src/ui/web"),
  logLevel: "warn",
  build: {
    outDir: join(root, "build/console"),
    emptyOutDir: true,
    target: "es2023",
    // The Content Security Policy forbids inline scripts, and data: URLs in style sheets.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
  },
};
