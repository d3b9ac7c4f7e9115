import { createProcessIo } from './process-io.js'
import { run } from './run.js'

// The bundle of a peer is a script, which cannot use a top-level `await`.
void run(process.argv.slice(2), createProcessIo()).then(exitCode => (process.exitCode = exitCode))
