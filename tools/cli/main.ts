// Entry point of the program. The installed program is a bundle of it (scripts/build-program.ts).
import { dispatch } from "./dispatch.ts";

// The bundle is CommonJS, which has no top-level await. If the event loop runs empty before the command has finished,
// fail as Node.js does for an unsettled one.
process.exitCode = 13;
void dispatch(process.argv.slice(2)).then((status) => {
  process.exitCode = status;
  // Output is already flushed. Exit explicitly, because an open stdin would keep the process alive.
  if (status !== undefined) process.exit(status);
});
