#!/usr/bin/env node
// Entry point of the program as separate modules, for profiling and tests. The installed program starts in launcher.ts.
import { dispatch } from "./dispatch.ts";

const status = await dispatch(process.argv.slice(2));
// Output is already flushed. Exit explicitly, because an open stdin would keep the process alive.
if (status !== undefined) process.exit(status);
