// The sandbox's worker thread. It sends a ready message, and then responds to each `Run` with a `RunResult`.

import { parentPort } from 'node:worker_threads'
import { startQuickJs, type Run } from './quickjs.js'

const run = await startQuickJs()
parentPort?.on('message', (request: Run) => void run(request).then(result => parentPort?.postMessage(result)))
parentPort?.postMessage('ready')
