// A reference model of the v2 tree, without indexes or time.

/** A request's parameters, as the client sends them. */
export interface Request {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  readonly path: string;
  readonly fields: { readonly [name: string]: string };
}

/** An error code, a value, or the names in a directory. */
export type Result = number | string | readonly string[];

const isInside = (path: string, directory: string): boolean => path.startsWith(`${directory}/`);

export class TreeModel {
  readonly #files = new Map<string, string>();
  readonly #directories = new Set<string>([""]);
  /** Directories with their own TTL, which can be refreshed. All TTLs are equal and never expire. */
  readonly #timed = new Set<string>();

  apply({ method, path, fields }: Request): Result {
    if (method === "GET") return this.#get(path, fields["recursive"] === "true");
    if (path === "") return 107;
    return method === "DELETE" ? this.#delete(path, fields) : this.#put(path, fields);
  }

  /** All values, by path. */
  get files(): ReadonlyMap<string, string> {
    return this.#files;
  }

  #isBelowFile(path: string): boolean {
    for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1)) {
      if (this.#files.has(path.slice(0, end))) return true;
    }
    return false;
  }

  #get(path: string, isRecursive: boolean): Result {
    const value = this.#files.get(path);
    if (value !== undefined) return value;
    if (this.#isBelowFile(path)) return 104;
    if (!this.#directories.has(path)) return 100;
    const isShown = (found: string): boolean => {
      const names = found.slice(path.length + 1).split("/");
      return (
        isInside(found, path) && (isRecursive || names.length === 1) && !names.some((name) => name.startsWith("_"))
      );
    };
    return [...this.#files.keys(), ...this.#directories].filter(isShown).sort();
  }

  #put(path: string, { value = "", dir, prevExist, prevValue, ttl }: Request["fields"]): Result {
    if (this.#isBelowFile(path)) return 104;
    const old = this.#files.get(path);
    const isDirectory = this.#directories.has(path);
    const isThere = old !== undefined || isDirectory;
    if (prevExist === "false" && isThere) return 105;
    if ((prevExist === "true" || (prevExist === undefined && prevValue !== undefined)) && !isThere) return 100;
    if (isDirectory) {
      const isRenewed = prevExist === "true" && prevValue === undefined && value === "" && ttl !== undefined;
      return isRenewed && this.#timed.has(path) ? [] : 102;
    }
    if (prevExist !== "false" && prevValue !== undefined && prevValue !== old) return 101;
    for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1)) {
      this.#directories.add(path.slice(0, end));
    }
    this.#files.delete(path);
    if (dir !== "true") {
      this.#files.set(path, value);
      return value;
    }
    this.#directories.add(path);
    // A directory inherits the TTL of an ancestor that has one.
    if (ttl !== undefined && ![...this.#timed].some((above) => isInside(path, above))) this.#timed.add(path);
    return [];
  }

  #delete(path: string, { dir, recursive, prevValue }: Request["fields"]): Result {
    const old = this.#files.get(path);
    if (old !== undefined) {
      if (prevValue !== undefined && prevValue !== old) return 101;
      this.#files.delete(path);
      return "";
    }
    if (this.#isBelowFile(path)) return 104;
    if (!this.#directories.has(path)) return 100;
    if (prevValue !== undefined || (dir !== "true" && recursive !== "true")) return 102;
    const content = [...this.#files.keys(), ...this.#directories].filter((found) => isInside(found, path));
    if (content.length > 0 && recursive !== "true") return 108;
    for (const found of [path, ...content]) {
      this.#files.delete(found);
      this.#directories.delete(found);
      this.#timed.delete(found);
    }
    return "";
  }
}
