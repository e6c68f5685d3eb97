/** Order of the general-purpose x86 CPU models, for nodes whose host model cannot be used. */

/** Oldest first. Atom and Xeon Phi models are left out: they are newer than models that have more features. */
const GENERATIONS = [
  ...["Opteron_G3", "Penryn", "Nehalem", "Westmere", "SandyBridge", "Opteron_G4", "IvyBridge", "Opteron_G5"],
  ...["Haswell", "Broadwell", "Skylake-Client", "Skylake-Server", "Cascadelake-Server", "Cooperlake"],
  ...["Icelake-Server", "SapphireRapids", "GraniteRapids", "DiamondRapids"],
  ...["EPYC", "EPYC-Rome", "EPYC-Milan", "EPYC-Genoa", "EPYC-Turin"],
];

/** Libvirt lists variants such as Haswell-v2, Haswell-noTSX and Haswell-noTSX-IBRS beside Haswell. */
const VARIANT_PATTERN = /(-noTSX)?(-IBRS|-IBPB)?(?:-v([0-9]+))?$/;

/** A model of an unknown generation is never returned, because nothing says what it lacks. */
export function findNewestModel(models: readonly string[]): string | undefined {
  const ranked = models.flatMap((model) => {
    const [suffix = "", noTsx, mitigation, version = 0] = VARIANT_PATTERN.exec(model) ?? [];
    const generation = GENERATIONS.indexOf(model.slice(0, model.length - suffix.length));
    const variant = 4 * Number(version) + (mitigation === undefined ? 0 : 2) + (noTsx === undefined ? 1 : 0);
    return generation < 0 ? [] : [{ model, generation, variant }];
  });
  return ranked.toSorted((one, other) => one.generation - other.generation || one.variant - other.variant).at(-1)
    ?.model;
}
