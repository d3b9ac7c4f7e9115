// A worker thread that helps to compare large files. It reports a failure without details, because write-differences.ts then repeats the
// work alone, and gets the same error.

import { parentPort } from 'node:worker_threads'
import { type FileComparisonJob, writeDifferingBlocks } from './compare-parts.js'

parentPort?.on('message', (comparison: FileComparisonJob) => {
  void writeDifferingBlocks(comparison)
    .catch(() => 'failed')
    .then(result => parentPort?.postMessage(result))
})
parentPort?.postMessage('ready')
