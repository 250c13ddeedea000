// Runs either a member or a client command, and imports only the code for that one.

/**
 * `serve`, `init`, no arguments, or only flags start a member. Everything else is a client command, which may be preceded by
 * global flags.
 * @returns The exit status, or undefined once a member has started.
 */
export async function dispatch(args: readonly string[]): Promise<number | undefined> {
  const [first, second] = args;
  if (first === "help" && (second === "serve" || second === "init")) return dispatch([second, "--help"]);
  const isServe = first === "serve" || first === undefined || (first.startsWith("-") && !(await hasCommandWord(args)));
  if (isServe || first === "init") {
    const { serve } = await import("./serve/serve.ts");
    return first === "serve" || first === "init" ? serve(args.slice(1), first) : serve(args, undefined);
  }
  const [{ runClient }, { exactArguments }, { processIo }] = await Promise.all([
    import("./client/run.ts"),
    import("./client/raw-text.ts"),
    import("./client/io.ts"),
  ]);
  return runClient(exactArguments(args), processIo());
}

async function hasCommandWord(args: readonly string[]): Promise<boolean> {
  const { leadingWords } = await import("./client/parse-command.ts");
  return leadingWords(args).length > 0;
}
