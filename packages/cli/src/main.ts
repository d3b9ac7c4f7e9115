import { createProcessIo } from './process-io.js'
import { runCli } from './run.js'

// No top-level `await` here: this file is also bundled as a plain script, which does not support it.
void runCli(process.argv.slice(2), createProcessIo()).then(exitCode => (process.exitCode = exitCode))
