/** The hardware in a VirtualMachine's spec, for the forms. */
export { POD_NETWORK, VM_CPUS_MAX } from "../../api/hardware-limits.ts";
export * from "../../cluster/core/objects/vm-hardware.ts";
