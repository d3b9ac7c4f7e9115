// A confined process says what it is doing by overwriting one short record in a file that it has inherited. A write takes microseconds, so
// the process can make one for each call. The record also survives a crash or an endless loop, which a queued message may not.

import { readSync, writeSync } from 'node:fs'

/** In a supervised process, the record's file descriptor follows that of the IPC channel. */
const progressDescriptor = 4
const recordBytes = 256

/** The code of the author that a process is running. */
export interface Activity {
  /** The position of the code among the checked versions. In the check of a release, 1 is the running release. */
  readonly version: number
  /** The name of a method. Absent while the code loads or starts, for example. */
  readonly method?: string | undefined
}

let isRecorded = false
let count = 0

/** Starts or stops the records of {@link noteProgress}. Only a process from `forkSupervised` may call this function. */
export function enableProgressRecord(isEnabled = true): void {
  isRecorded = isEnabled
}

/** Writes a heartbeat for the supervisor, with the version and the method that run next. Does nothing in a process without a supervisor. */
export function noteProgress(version = 0, method = ''): void {
  if (isRecorded) writeSync(progressDescriptor, `${++count}\n${version}\n${method.slice(0, 200)}\n`, 0)
}

/** Runs code of one version. If that code throws, the record keeps naming it. */
export async function runAsVersion<T>(version: number, run: () => T | Promise<T>, method?: string): Promise<T> {
  noteProgress(version, method)
  const result = await run()
  noteProgress()
  return result
}

/** Reads the record of another process. `mark` changes with each progress. The author's code can write the record, so any text is valid. */
export function readProgress(descriptor: number): { readonly mark: string; readonly activity: Activity | undefined } {
  const bytes = Buffer.alloc(recordBytes)
  const [mark = '', version, method = ''] = bytes
    .toString('utf8', 0, readSync(descriptor, bytes, 0, recordBytes, 0))
    .split('\n')
  const name = method.replace(/\p{C}/gu, ' ') || undefined
  return { mark, activity: Number(version) > 0 ? { version: Number(version), method: name } : undefined }
}
