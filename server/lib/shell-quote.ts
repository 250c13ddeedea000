// The server quotes its suggested commands as the recipes do.
export { shellQuote, shellQuotePositional } from "../../sdk/internal/shell-quote.ts";
