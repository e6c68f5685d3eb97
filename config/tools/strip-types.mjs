/** Jest transformer: strips types in the same way as Node. */
import { hash } from "node:crypto";
import { stripTypeScriptTypes } from "node:module";

export default {
  // Jest's own key includes the configuration, so each run with other options would strip every file again.
  getCacheKey: (source) => hash("sha1", process.version + source),
  process: (source) => ({ code: stripTypeScriptTypes(source) }),
};
