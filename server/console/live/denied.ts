import { ClientError } from "../../../sdk/index.ts";

export const isDenied = (error: unknown): boolean => error instanceof ClientError && error.code === "PERMISSION_DENIED";
