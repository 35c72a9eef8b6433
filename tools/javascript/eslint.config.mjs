import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.strict.map((config) => ({ ...config, files: ["**/*.ts"] })),
  {
    files: ["**/*.jsx"],
    languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } },
    rules: { "no-unused-vars": ["error", { varsIgnorePattern: "^[A-Z][a-z]" }] }, // ESLint 9 overlooks <Component />
  },
  { rules: { eqeqeq: "error", "no-var": "error", "prefer-const": "error" } },
  // Tests run scripts both in the browser and in Node.js.
  { files: ["onevalue/**", "tests/**", "examples/*/page/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["onevalue/**", "examples/*/page/**"], languageOptions: { globals: globals.node } },
];
