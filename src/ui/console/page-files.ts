/**
 * The frontend's static files, read once. Requests are looked up in this set, so path traversal is impossible.
 *
 * The Content Security Policy forbids external content, inline scripts and framing. The serial console's terminal
 * creates style elements, which need the page's nonce, and style attributes; the VNC cursor is a data: image.
 */
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { extname, join } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { Failure } from "../../lib/failure.ts";

/** Only the gzipped content is stored, which every browser accepts. */
type PageFile = { readonly type: string; readonly gzipped: Buffer };
export type PageFiles = ReadonlyMap<string, PageFile>;

export class PagesMissing extends Failure<{ readonly code: "PagesMissing" }> {}

/** The output directory of `make console`. The npm package and the image use the same path. */
export const PAGES_DIRECTORY = join(import.meta.dirname, "../../../build/console");

const INDEX_PAGE = "/index.html";
const TYPES: Readonly<Record<string, string>> = {
  ".css": "text/css; charset=utf-8",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".svg": "image/svg+xml",
  ".woff2": "font/woff2",
};
const formatCsp = (nonce: string): string =>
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
      const gzipped = gzipSync(readFileSync(join(directory, name)));
      return [`/${name}`, { type: TYPES[extname(name)] ?? "", gzipped }] as const;
    });
    return new Map(files);
  } catch (cause) {
    const message = `the console's pages are not in ${directory}: run \`make console\` in the checkout`;
    throw new PagesMissing({ code: "PagesMissing" }, message, { cause });
  }
}

/** A path that matches no file is a client-side route, and gets the index page. */
export function servePage(files: PageFiles, { url = "/", headers }: IncomingMessage, response: ServerResponse): void {
  const [path = "/"] = url.split("?", 1);
  const isHashed = path.startsWith("/assets/");
  const file = path === INDEX_PAGE ? undefined : files.get(path);
  const index = files.get(INDEX_PAGE);
  if (file === undefined && !isHashed && index !== undefined) {
    serveIndex(index, response);
    return;
  }
  if (file === undefined) {
    response.writeHead(404, { "content-type": "text/plain" }).end("there is no such file\n");
    return;
  }
  serveFile(file, { isHashed, acceptsGzip: /\bgzip\b/.test(String(headers["accept-encoding"])) }, response);
}

type ServeOptions = { readonly isHashed: boolean; readonly acceptsGzip: boolean };

function serveFile(file: PageFile, { isHashed, acceptsGzip }: ServeOptions, response: ServerResponse): void {
  response
    .writeHead(200, {
      "content-type": file.type,
      "cache-control": isHashed ? "public, max-age=31536000, immutable" : "no-cache",
      vary: "accept-encoding",
      ...(acceptsGzip ? { "content-encoding": "gzip" } : {}),
    })
    .end(acceptsGzip ? file.gzipped : gunzipSync(file.gzipped));
}

function serveIndex({ type, gzipped }: PageFile, response: ServerResponse): void {
  const nonce = randomBytes(16).toString("base64");
  response
    .writeHead(200, {
      "content-type": type,
      "cache-control": "no-store",
      "content-security-policy": formatCsp(nonce),
      "cross-origin-opener-policy": "same-origin",
    })
    .end(gunzipSync(gzipped).toString().replace("<head>", `<head><meta name="style-nonce" nonce="${nonce}">`));
}
