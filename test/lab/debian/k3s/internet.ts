/**
 * The lab's internet: one HTTPS server for every name, on the site's gateway. It serves https://NAME/PATH from DIRECTORY/NAME/PATH.
 *
 * usage: internet.ts DIRECTORY CERTIFICATE KEY
 */
import { createReadStream, readFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { gatewayAddress } from "../network.ts";

const [directory = "", certPath = "", keyPath = ""] = process.argv.slice(2);

createServer({ cert: readFileSync(certPath), key: readFileSync(keyPath) }, ({ headers, url = "" }, response) => {
  const path = join("/", headers.host ?? "", url === "/" ? "index" : decodeURIComponent(url));
  createReadStream(join(directory, path))
    .on("error", () => response.writeHead(404).end())
    .pipe(response);
}).listen(443, gatewayAddress, () => process.stdout.write("listening\n"));
