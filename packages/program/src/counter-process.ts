// The process that counts the files of a rehearsal's copy in a sandbox. It gets its order as input, and prints one line for each result.

import { readFileSync, writeFileSync } from 'node:fs'
import { countFiles, type CounterOrder } from './count/count-files.js'

// A stream would keep its lines in memory during a long query.
countFiles(JSON.parse(readFileSync(0, 'utf8')) as CounterOrder, line => writeFileSync(1, `${JSON.stringify(line)}\n`))
