/** Builds the pages of the web console (src/ui/web) into build/console: `make pages`. */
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
    // The pages' policy allows no data: in a style sheet, and no script that stands in a page.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
  },
};
