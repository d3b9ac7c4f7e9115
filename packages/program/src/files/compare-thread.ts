// A thread that helps to compare large files. After an error, write-differences.ts repeats the work alone, and so meets that error itself.

import { parentPort } from 'node:worker_threads'
import { compareParts, type Comparison } from './compare-parts.js'

parentPort?.on('message', (comparison: Comparison) => {
  void compareParts(comparison)
    .catch(() => 'failed')
    .then(result => parentPort?.postMessage(result))
})
parentPort?.postMessage('ready')
