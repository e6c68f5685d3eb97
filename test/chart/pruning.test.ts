/** What Argo CD and Flux may prune when the installation is removed from Git. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { exemptFromPruning } from "../../src/cluster/core/objects/gitops-tools.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { type ChartObject, type Json, optionalParts, parseObjects, renderChart } from "./chart.ts";
import { kustomizeBasePath } from "./kustomize.ts";

const SYNC_OPTIONS = "argocd.argoproj.io/sync-options";
const exemption = exemptFromPruning({ metadata: { annotations: {} } }).metadata.annotations;
const isExempt = ({ metadata }: ChartObject): boolean =>
  Object.entries(exemption).every(([key, value]) => metadata.annotations?.[key] === value);
const isRetainedByHelm = ({ metadata }: ChartObject): boolean =>
  metadata.annotations?.["helm.sh/resource-policy"] === "keep";
const listNames = (objects: readonly ChartObject[]): string[] =>
  objects.map(({ kind, metadata }) => `${kind} ${metadata.name}`).sort();

const renderAll = (values: Json = {}): readonly ChartObject[] => renderChart({ ...optionalParts, ...values });

describeWith(["helm"], import.meta.filename)("GitOps tools", () => {
  test("retain whatever Helm retains", () => {
    const retained = renderAll().filter(isRetainedByHelm);
    expect(new Set(retained.map(({ kind }) => kind))).toEqual(
      new Set(["CustomResourceDefinition", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]),
    );
    expect(listNames(retained.filter((object) => !isExempt(object)))).toEqual([]);
  });

  test("retain the namespace with the keys and volumes", () => {
    const objects = parseObjects(readFileSync(join(kustomizeBasePath, "../namespace.yaml"), "utf8"));
    expect(listNames(objects.filter(isExempt))).toEqual(["Namespace twinrun"]);
  });

  test("also retain the guards against deletion and etcd's addresses, and nothing else", () => {
    const others = renderAll({ crds: { keep: false } }).filter((object) => !isRetainedByHelm(object));
    expect(listNames(others.filter(isExempt))).toEqual([
      ...["Service twinrun-etcd-0", "Service twinrun-etcd-1", "Service twinrun-etcd-2"],
      ...["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"].flatMap((kind) =>
        ["adopted-vm-data", "crd", "vm-data", "vm"].map((name) => `${kind} twinrun-${name}-deletion`),
      ),
    ]);
  });

  test("retain the deletion protection, and Helm retains that of the vault", () => {
    const objects = renderAll();
    const guards = objects.filter(({ metadata }) => /(vm|data|vault)-deletion$/.test(metadata.name));
    expect(guards.map(isExempt)).toEqual(Array<boolean>(8).fill(true));
    expect(listNames(guards.filter(isRetainedByHelm))).toEqual([
      "ValidatingAdmissionPolicy twinrun-vault-deletion",
      "ValidatingAdmissionPolicyBinding twinrun-vault-deletion",
    ]);
  });

  test("get the user's sync options together with the exemption", () => {
    const objects = renderAll({ commonAnnotations: { [SYNC_OPTIONS]: "ServerSideApply=true" } });
    const options = objects.filter(isRetainedByHelm).map(({ metadata }) => metadata.annotations?.[SYNC_OPTIONS]);
    expect(new Set(options)).toEqual(new Set(["Prune=false,Delete=false,ServerSideApply=true"]));
  });

  test("find the type that the API server adds to a claim template, whose absence they would report as drift", () => {
    const templates = renderAll().flatMap(({ spec }) => spec?.["volumeClaimTemplates"] ?? []);
    expect(templates).toMatchObject(Array<Json>(4).fill({ apiVersion: "v1", kind: "PersistentVolumeClaim" }));
  });
});
