export { fieldsOf, isObject, type JsonFields, parseFields, parseLimitedJson } from "../../sdk/internal/json-fields.ts";
