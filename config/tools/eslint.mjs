/** Lint rules. src/lib and every api and core folder are pure: no clock, randomness or await. */
import tseslint from "typescript-eslint";

const root = new URL("../..", import.meta.url).pathname;

/** Spreading a literal has no effect other than on formatting. */
const spreadLiteral = {
  selector: ["", "TSAsExpression > ", "TSSatisfiesExpression > "]
    .map((cast) => `SpreadElement > ${cast}ObjectExpression`)
    .join(", "),
  message: "Write the fields into the object itself.",
};

/** Two consecutive words indicate message text: codes, fields and flags contain no spaces. */
const wordingInToThrow = {
  selector: ["Literal[raw=/[a-z] [a-z]/]", "TemplateLiteral > TemplateElement[value.raw=/[a-z] [a-z]/]"]
    .map((text) => `CallExpression[callee.property.name='toThrow'] > ${text}`)
    .join(", "),
  message: "Match the error by its code: failureWith() in test/fixtures/messages.ts.",
};

export default tseslint.config(
  { ignores: ["**/node_modules/**", "build/**"] },
  {
    files: ["**/*.ts", "**/*.tsx"],
    extends: [tseslint.configs.strictTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: root } },
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      "@typescript-eslint/switch-exhaustiveness-check": [
        "error",
        { considerDefaultExhaustiveForUnions: false, requireDefaultForNonUnion: true },
      ],
      "@typescript-eslint/explicit-module-boundary-types": "error",
      // A parameter's type is part of its function's contract, and must not change with its default value.
      "@typescript-eslint/no-unnecessary-type-annotations": "off",
      "@typescript-eslint/consistent-type-imports": ["error", { fixStyle: "inline-type-imports" }],
      // Node strips `import { type X }` to an empty import, which still loads the module.
      "@typescript-eslint/no-import-type-side-effects": "error",
      "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
      "@typescript-eslint/no-non-null-assertion": "error",
      "@typescript-eslint/strict-boolean-expressions": "error",
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
      "no-console": "error",
      "no-restricted-syntax": ["error", spreadLiteral],
      eqeqeq: "error",
      curly: ["error", "all"],
      complexity: ["error", { max: 10, variant: "modified" }],
      "max-depth": ["error", 3],
      "max-params": ["error", 4],
      "max-lines-per-function": ["error", { max: 70, skipComments: true, skipBlankLines: true }],
    },
  },
  {
    // Each state handles only a few events or frames. Listing all others would obscure them.
    files: [
      "src/replication/core/{side,primary,standby}.ts",
      "src/live-protection/core/switch/{source,target}.ts",
      "src/replication/engine/**/*.ts",
    ],
    rules: {
      "@typescript-eslint/switch-exhaustiveness-check": ["error", { considerDefaultExhaustiveForUnions: true }],
      complexity: ["error", { max: 14, variant: "modified" }],
    },
  },
  {
    // A planner's decision is easier to check as one list of cases than as a chain of small functions.
    files: ["src/operator/core/**/*.ts", "src/cluster/core/**/*.ts"],
    rules: { complexity: ["error", { max: 20, variant: "modified" }] },
  },
  {
    // node-probe.ts maps only its own memory.
    files: ["src/**/*.ts"],
    ignores: ["**/*.test.ts", "src/platform/memory/{pod-files,node-probe}.ts"],
    rules: {
      "no-restricted-imports": [
        "error",
        {
          patterns: [
            {
              regex: "/libc\\.ts$",
              importNames: ["openMapping", "openLargeMapping", "openDuplicate"],
              message: "A pod's memory and descriptors are not trusted: use pod-files.ts.",
            },
          ],
        },
      ],
    },
  },
  {
    files: ["src/lib/**/*.ts", "src/**/{api,core}/**/*.ts"],
    ignores: ["**/*.test.ts"],
    rules: {
      "no-restricted-globals": [
        "error",
        ...["setTimeout", "setInterval", "setImmediate", "fetch", "process", "performance", "crypto", "Buffer"],
      ],
      "no-restricted-properties": [
        "error",
        { object: "Date", property: "now" },
        { object: "Math", property: "random" },
      ],
      "no-restricted-syntax": [
        "error",
        spreadLiteral,
        { selector: "NewExpression[callee.name='Date'][arguments.length=0]", message: "Take the time as an argument." },
        { selector: "AwaitExpression", message: "Pure folders must not use await." },
      ],
    },
  },
  {
    // describe() blocks are long, and fakes are async to match the real interface.
    files: ["**/*.test.ts", "test/**/*.ts"],
    rules: {
      "max-lines-per-function": "off",
      complexity: ["error", { max: 15, variant: "modified" }],
      "max-depth": ["error", 4],
      "@typescript-eslint/switch-exhaustiveness-check": ["error", { considerDefaultExhaustiveForUnions: true }],
      "@typescript-eslint/no-confusing-void-expression": [
        "error",
        { ignoreArrowShorthand: true, ignoreVoidReturningFunctions: true },
      ],
      "@typescript-eslint/require-await": "off",
      "@typescript-eslint/unbound-method": "off",
      "@typescript-eslint/no-empty-function": "off",
      // `as never` stands for a collaborator that the test does not reach.
      "@typescript-eslint/no-unsafe-never": "off",
    },
  },
  {
    files: ["src/**/*.test.ts"],
    rules: { "no-restricted-syntax": ["error", spreadLiteral, wordingInToThrow] },
  },
  {
    // Markup makes components long.
    files: ["src/ui/web/**/*.tsx"],
    rules: { "max-lines-per-function": ["error", { max: 110, skipComments: true, skipBlankLines: true }] },
  },
  {
    // The model lists all transitions in one place.
    files: ["test/model/**/*.ts"],
    rules: { complexity: ["error", 25], "max-lines-per-function": "off" },
  },
);
