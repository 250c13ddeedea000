export { fieldsOf, isObject, type JsonFields, parseFields } from "../../sdk/internal/json-fields.ts";
