// The rules for the dashboard's scripts. tests/scripts/lint.sh copies this next to the tools.
import js from "@eslint/js";
import globals from "globals";

export default [{ ignores: ["**/vendor/"] }, js.configs.recommended, { languageOptions: { globals: globals.browser } }];
