// The process that counts the files of a rehearsal's copy in a sandbox. It reads its request from stdin, and prints one line for each result.

import { readFileSync, writeFileSync } from 'node:fs'
import { countFilesAndRows, type CounterRequest } from './count/count-files.js'

// Write synchronously, because a stream would buffer its lines during a long query.
countFilesAndRows(JSON.parse(readFileSync(0, 'utf8')) as CounterRequest, line =>
  writeFileSync(1, `${JSON.stringify(line)}\n`)
)
