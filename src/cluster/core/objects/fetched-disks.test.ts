import { expect, test } from "@jest/globals";
import { listFetchedDisks } from "./fetched-disks.ts";

const url = "https://images.example/tools.iso";
const cd = { cdrom: {} };

test.each([
  { when: "a CD from a web server", disk: cd, source: { http: { url } }, isFetched: true },
  { when: "a read-only disk", disk: { disk: { readonly: true } }, source: { registry: { url } }, isFetched: true },
  { when: "a disk that is written", disk: { disk: {} }, source: { http: { url } }, isFetched: false },
  { when: "one that needs a Secret", disk: cd, source: { http: { url, secretRef: "other" } }, isFetched: false },
  { when: "one that needs a ConfigMap", disk: cd, source: { http: { url, certConfigMap: "ca" } }, isFetched: false },
  { when: "a clone", disk: cd, source: { pvc: { namespace: "shop", name: "iso" } }, isFetched: false },
  { when: "a clone beside an address", disk: cd, source: { http: { url }, pvc: { name: "iso" } }, isFetched: false },
  { when: "an archive", disk: cd, source: { http: { url } }, contentType: "archive", isFetched: false },
  { when: "an upload", disk: cd, source: { upload: {} }, isFetched: false },
  { when: "one without a source", disk: cd, source: undefined, isFetched: false },
])("fetched: $isFetched, for $when", ({ disk, source, contentType, isFetched }) => {
  const spec = {
    domain: { devices: { disks: [{ name: "iso", ...disk }] } },
    volumes: [{ name: "iso", dataVolume: { name: "web-iso" } }],
  };
  const dataVolumeTemplates = [{ metadata: { name: "web-iso" }, spec: { source, contentType } }];
  expect([...listFetchedDisks({ spec, dataVolumeTemplates })]).toEqual(isFetched ? [["iso", source]] : []);
});
