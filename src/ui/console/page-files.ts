/**
 * The built pages, read once. A request can only name one of these files, so there is no path that leads elsewhere.
 *
 * The policy lets a page load nothing from other places, run no script that stands in it, and stand in no frame. The terminal of the
 * serial line makes style elements, which need the nonce of the page, and style attributes; the screen's pointer is a data: picture.
 */
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { type IncomingMessage, type ServerResponse } from "node:http";
import { extname, join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { Failure } from "../../lib/failure.ts";

/** Only the packed content is kept, which every browser takes. */
type PageFile = { readonly type: string; readonly packed: Buffer };
export type PageFiles = ReadonlyMap<string, PageFile>;

export class PagesMissing extends Failure<{ readonly code: "PagesMissing" }> {}

/** Where `make console` writes them; in the npm package and in the image the same. */
export const PAGES_DIRECTORY = join(import.meta.dirname, "../../../build/console");

const START_PAGE = "/index.html";
const TYPES: Readonly<Record<string, string>> = {
  ".css": "text/css; charset=utf-8",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".svg": "image/svg+xml",
  ".woff2": "font/woff2",
};
const writePolicy = (nonce: string): string =>
  [
    "default-src 'none'",
    "script-src 'self'",
    `style-src-elem 'self' 'nonce-${nonce}'`,
    "style-src-attr 'unsafe-inline'",
    "img-src 'self' data:",
    "font-src 'self'",
    "connect-src 'self'",
    "form-action 'none'",
    "base-uri 'none'",
    "frame-ancestors 'none'",
  ].join("; ");

/** Throws {@link PagesMissing}. */
export function readPageFiles(directory: string = PAGES_DIRECTORY): PageFiles {
  try {
    const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).filter(
      (name) => extname(name) in TYPES,
    );
    const files = names.map((name) => {
      const packed = gzipSync(readFileSync(join(directory, name)));
      return [`/${name}`, { type: TYPES[extname(name)] ?? "", packed }] as const;
    });
    return new Map(files);
  } catch (cause) {
    const says = `the console's pages are not in ${directory}: run \`make console\` in the checkout`;
    throw new PagesMissing({ code: "PagesMissing" }, says, { cause });
  }
}

/** Whatever is no file is an address within the pages, and gets the start page. */
export function servePage(files: PageFiles, { url = "/", headers }: IncomingMessage, response: ServerResponse): void {
  const [path = "/"] = url.split("?", 1);
  const isHashed = path.startsWith("/assets/");
  const file = path === START_PAGE ? undefined : files.get(path);
  const start = files.get(START_PAGE);
  if (file === undefined && !isHashed && start !== undefined) {
    serveStart(start, response);
    return;
  }
  if (file === undefined) {
    response.writeHead(404, { "content-type": "text/plain" }).end("there is no such file\n");
    return;
  }
  serveFile(file, { isHashed, takesGzip: /\bgzip\b/.test(String(headers["accept-encoding"])) }, response);
}

type Delivery = { readonly isHashed: boolean; readonly takesGzip: boolean };

function serveFile(file: PageFile, { isHashed, takesGzip: isPacked }: Delivery, response: ServerResponse): void {
  response
    .writeHead(200, {
      "content-type": file.type,
      "cache-control": isHashed ? "public, max-age=31536000, immutable" : "no-cache",
      vary: "accept-encoding",
      ...(isPacked ? { "content-encoding": "gzip" } : {}),
    })
    .end(isPacked ? file.packed : gunzipSync(file.packed));
}

function serveStart({ type, packed }: PageFile, response: ServerResponse): void {
  const nonce = randomBytes(16).toString("base64");
  response
    .writeHead(200, {
      "content-type": type,
      "cache-control": "no-store",
      "content-security-policy": writePolicy(nonce),
      "cross-origin-opener-policy": "same-origin",
    })
    .end(gunzipSync(packed).toString().replace("<head>", `<head><meta name="style-nonce" nonce="${nonce}">`));
}
