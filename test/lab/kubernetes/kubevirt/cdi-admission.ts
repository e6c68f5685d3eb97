/**
 * CDI's admission webhooks, as a policy of the API server (CDI's authorize_utils.go and datavolume-validate.go).
 *
 * A clone is authorized for whoever creates the DataVolume. KubeVirt's controller first checks the namespace's service account.
 * A policy cannot read a DataSource, so `sourceRef` is rejected, which is stricter than CDI.
 */

const apiVersion = "admissionregistration.k8s.io/v1";

/** The caller needs `datavolumes/source` or the `implicit` resource. An expression may make only two access checks. */
function cloneRule(kind: string, implicit: string): object {
  const source = `object.spec.source.${kind}`;
  const mayCreate = (resource: string): string =>
    `variables.caller.${resource}.namespace(${source}['namespace']).name(${source}.name).check('create').allowed()`;
  return {
    expression: [
      `object.spec.?source.?${kind}[?'namespace'].orValue('') in ['', request.namespace]`,
      mayCreate("group('cdi.kubevirt.io').resource('datavolumes').subresource('source')"),
      mayCreate(`group('').resource('${implicit}')`),
    ].join(" || "),
    message: "User has insufficient permissions in clone source namespace",
  };
}

const caller =
  "request.userInfo.username.endsWith(':kubevirt-controller') ? authorizer.serviceAccount(request.namespace, 'default') : authorizer";

function encodePolicy(operation: "CREATE" | "UPDATE", rules: object): readonly object[] {
  const name = `${operation.toLowerCase()}.datavolumes.cdi.kubevirt.io`;
  const resourceRules = [
    { apiGroups: ["cdi.kubevirt.io"], apiVersions: ["*"], operations: [operation], resources: ["datavolumes"] },
  ];
  const spec = { failurePolicy: "Fail", matchConstraints: { resourceRules }, ...rules };
  const binding = { policyName: name, validationActions: ["Deny"] };
  return [
    { apiVersion, kind: "ValidatingAdmissionPolicy", metadata: { name }, spec },
    { apiVersion, kind: "ValidatingAdmissionPolicyBinding", metadata: { name }, spec: binding },
  ];
}

export const cdiPolicies: readonly object[] = [
  ...encodePolicy("UPDATE", {
    validations: [{ expression: "object.spec == oldObject.spec", message: "Cannot update DataVolume Spec" }],
  }),
  ...encodePolicy("CREATE", {
    variables: [{ name: "caller", expression: caller }],
    validations: [
      cloneRule("pvc", "pods"),
      cloneRule("snapshot", "pods"),
      cloneRule("snapshot", "pvcs"),
      { expression: "!has(object.spec.sourceRef)", message: "the lab does not resolve sourceRef" },
      { expression: "has(object.spec.pvc) != has(object.spec.storage)", message: "set either pvc or storage" },
      {
        expression: "!has(object.spec.pvc) || size(object.spec.pvc.?accessModes.orValue([])) == 1",
        message: "pvc must have exactly one access mode",
      },
    ],
  }),
];
