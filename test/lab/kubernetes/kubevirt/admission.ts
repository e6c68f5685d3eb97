/**
 * Admission policies for the KubeVirt webhook rules that affect Twinrun.
 *
 * Not covered: full VMI validation, and reverting status written by others (the next reconcile overwrites it).
 */
import { sizeFields } from "./presets.ts";

/** KubeVirt's service account, which is exempt from the policies. */
export const controllerUserIn = (namespace: string): string => `system:serviceaccount:${namespace}:kubevirt-controller`;

const immutableLabels = ["created-by", "migrationJobUID", "nodeName", "migrationTargetNodeName", "schedulable"];

type Rule = { readonly expression: string; readonly message: string };
type Policy = {
  readonly name: string;
  readonly operations: readonly string[];
  readonly resources: readonly string[];
  readonly rules: readonly Rule[];
  /** The rules read the KubeVirt resource as `params`. */
  readonly hasParams?: true;
};

const labelOf = (object: string, label: string): string =>
  `(has(${object}.metadata.labels) && '${label}' in ${object}.metadata.labels ? ${object}.metadata.labels['${label}'] : '')`;

const gates =
  "(has(params.spec.configuration) && has(params.spec.configuration.developerConfiguration) && " +
  "has(params.spec.configuration.developerConfiguration.featureGates) ? " +
  "params.spec.configuration.developerConfiguration.featureGates : [])";

/** Disks and interfaces share one boot order. */
function validateBootOrder(spec: string): readonly Rule[] {
  const orders = ["disks", "interfaces"]
    .map((kind) => `${spec}.?domain.?devices.?${kind}.orValue([]).map(each, has(each.bootOrder), each.bootOrder)`)
    .join(" + ");
  return [
    { expression: `(${orders}).all(order, order > 0)`, message: "a device must have a boot order > 0, if supplied" },
    {
      expression: `[${orders}].all(orders, orders.all(order, orders.exists_one(other, other == order)))`,
      message: "Boot order already set for a different device.",
    },
  ];
}

const policies: readonly Policy[] = [
  {
    name: "virtualmachines-boot-order.kubevirt.io",
    operations: ["CREATE", "UPDATE"],
    resources: ["virtualmachines"],
    rules: validateBootOrder("object.?spec.?template.?spec"),
  },
  {
    name: "virtualmachines-instancetype.kubevirt.io",
    operations: ["CREATE", "UPDATE"],
    resources: ["virtualmachines"],
    rules: sizeFields.map((field) => ({
      expression: `!object.?spec.?instancetype.hasValue() || !object.spec.?template.?spec.?${field.replaceAll(".", ".?")}.hasValue()`,
      message: `VM field(s) spec.template.spec.${field} conflicts with selected instance type`,
    })),
  },
  {
    name: "virtualmachineinstances-update.kubevirt.io",
    operations: ["UPDATE"],
    resources: ["virtualmachineinstances"],
    rules: [
      { expression: "object.spec == oldObject.spec", message: "update of VMI object is restricted" },
      ...immutableLabels.map((name) => ({
        expression: `${labelOf("object", `kubevirt.io/${name}`)} == ${labelOf("oldObject", `kubevirt.io/${name}`)}`,
        message: `modification of the following reserved kubevirt.io/ labels on a VMI object is prohibited: ${name}`,
      })),
    ],
  },
  {
    name: "virtualmachineinstances-create.kubevirt.io",
    operations: ["CREATE"],
    resources: ["virtualmachineinstances"],
    rules: [
      {
        expression: "!(has(object.spec.startStrategy) && has(object.spec.livenessProbe))",
        message:
          "either spec.startStrategy or spec.livenessProbe should be provided.Pausing VMI with LivenessProbe is not supported",
      },
      {
        expression: "!has(object.spec.startStrategy) || object.spec.startStrategy == 'Paused'",
        message: "spec.startStrategy is set with an unrecognized option",
      },
      {
        expression: "has(object.spec.domain) && has(object.spec.domain.devices)",
        message: "spec.domain.devices is a required field",
      },
      ...validateBootOrder("object.spec"),
    ],
  },
  {
    name: "virtualmachineinstances-sidecar.kubevirt.io",
    operations: ["CREATE"],
    resources: ["virtualmachineinstances"],
    hasParams: true,
    rules: [
      {
        expression:
          "!(has(object.metadata.annotations) && 'hooks.kubevirt.io/hookSidecars' in object.metadata.annotations) || " +
          `${gates}.exists(gate, gate == 'Sidecar')`,
        message:
          "invalid entry metadata.annotations.hooks.kubevirt.io/hookSidecars: sidecar feature gate is not enabled in kubevirt-config",
      },
    ],
  },
];

export const listAdmissionPolicies = (namespace: string): readonly object[] =>
  policies.flatMap(({ name, operations, resources, rules, hasParams }) => {
    const params = { apiVersion: "kubevirt.io/v1", kind: "KubeVirt" };
    const paramRef = { name: "kubevirt", namespace, parameterNotFoundAction: "Allow" };
    const apiVersion = "admissionregistration.k8s.io/v1";
    return [
      {
        apiVersion,
        kind: "ValidatingAdmissionPolicy",
        metadata: { name },
        spec: {
          failurePolicy: "Fail",
          ...(hasParams === true ? { paramKind: params } : {}),
          matchConstraints: {
            resourceRules: [{ apiGroups: ["kubevirt.io"], apiVersions: ["*"], operations, resources }],
          },
          matchConditions: [
            { name: "by-others", expression: `request.userInfo.username != '${controllerUserIn(namespace)}'` },
          ],
          validations: rules.map((rule) => ({ ...rule, reason: "Forbidden" })),
        },
      },
      {
        apiVersion,
        kind: "ValidatingAdmissionPolicyBinding",
        metadata: { name },
        spec: { policyName: name, validationActions: ["Deny"], ...(hasParams === true ? { paramRef } : {}) },
      },
    ];
  });
