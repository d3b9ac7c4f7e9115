// The sandbox's worker thread. It sends a ready message, and then responds to each `ScheduleRun` with a `ScheduleRunResult`.

import { parentPort } from 'node:worker_threads'
import { startQuickJs, type ScheduleRun } from './quickjs.js'

const run = await startQuickJs()
parentPort?.on('message', (request: ScheduleRun) => void run(request).then(result => parentPort?.postMessage(result)))
parentPort?.postMessage('ready')
