import { createProcessIo } from './process-io.js'
import { run } from './run.js'

// No top-level `await` here: this file is also bundled as a plain script, which does not support it.
void run(process.argv.slice(2), createProcessIo()).then(exitCode => (process.exitCode = exitCode))
