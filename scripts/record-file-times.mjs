// A reporter for vitest. It appends the start and the end of each test file to the file INSTAR_FILE_TIMES, which `shards.mjs times` reads.
// It writes each line at once, so that a job that is stopped still shows where its time went.

import { appendFileSync } from 'node:fs'

export default class FileTimes {
  onTestModuleQueued = ({ moduleId }) => record('start', moduleId)
  onTestModuleEnd = ({ moduleId }) => record('end', moduleId)
}

function record(event, file) {
  appendFileSync(process.env.INSTAR_FILE_TIMES, `${JSON.stringify({ event, file, atMs: Date.now() })}\n`)
}
