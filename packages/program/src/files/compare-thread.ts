// A worker thread that helps to compare large files. It reports a failure without details. write-differences.ts then repeats the comparison
// without threads, and so encounters the error itself.

import { parentPort } from 'node:worker_threads'
import { type FileComparisonJob, writeDifferingBlocks } from './compare-parts.js'

parentPort?.on('message', (comparison: FileComparisonJob) => {
  void writeDifferingBlocks(comparison)
    .catch(() => 'failed')
    .then(result => parentPort?.postMessage(result))
})
parentPort?.postMessage('ready')
