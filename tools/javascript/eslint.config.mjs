import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.strict.map((config) => ({ ...config, files: ["**/*.ts"] })),
  { rules: { eqeqeq: "error", "no-var": "error", "prefer-const": "error" } },
  // Tests run scripts both in the browser and in Node.js.
  { files: ["onevalue/**", "tests/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["onevalue/**"], languageOptions: { globals: globals.node } },
];
