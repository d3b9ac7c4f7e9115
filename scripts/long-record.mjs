// The record with which .ci/long resumes. It holds the result of each test file, by the content of the clone and by the seed. All files
// that git does not ignore count as content, because tests also run the documentation. Only .ci/long reads or writes a record.
//
//   node scripts/long-record.mjs path MODE       prints the path of the record for this content, which then goes into INSTAR_RECORD
//   node scripts/long-record.mjs seed [WORD …]   prints the seed of a run with these arguments: INSTAR_SEED, the recorded one, or a new one
//   node scripts/long-record.mjs pending FILE …  prints those files that have not passed with INSTAR_SEED
//   node scripts/long-record.mjs verdict FILE …  prints the result of all runs together, and fails unless each file has passed
//
// The default export is the reporter for vitest that writes the results.

import { execFileSync } from 'node:child_process'
import { createHash, randomInt } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, readFileSync, statSync } from 'node:fs'
import { basename, dirname, relative, resolve } from 'node:path'

const { INSTAR_RECORD: record, INSTAR_SEED: seed, INSTAR_REQUIRE_TOOLS: requiresTools } = process.env

const actions = {
  path(mode) {
    // A run that skips the tests of missing tools proves less, so it has a record of its own.
    console.log(resolve('.cache/long', `${hashContent()}-${mode}${requiresTools === '1' ? '' : '-with-skips'}.jsonl`))
  },

  seed(...selection) {
    const recorded = readEntries().findLast(entry => entry.file === undefined)?.seed
    const chosen = seed || (recorded ?? String(randomInt(2 ** 30)))
    // A replay of some files with another seed must not make the whole job begin again.
    if (recorded === undefined || selection.length === 0) append({ seed: chosen })
    console.log(chosen)
  },

  pending(...files) {
    for (const { file, result } of readResults(files)) if (result !== 'passed') console.log(file)
  },

  verdict(...files) {
    const { passed = [], failed = [], unfinished = [] } = Object.groupBy(readResults(files), each => each.result)
    for (const { file } of failed) console.log(`failed: ${relative('.', file)}`)
    const counts = `${passed.length} of ${files.length} files have passed with seed ${seed}`
    if (passed.length === files.length) return console.log(`PASSED: ${counts}.`)
    const next = hasChanged()
      ? 'The clone has changed during this run, so the next run begins again.'
      : 'Repeat the command to continue.'
    console.log(
      `${failed.length > 0 ? 'FAILED' : 'UNFINISHED'}: ${counts}; failed: ${failed.length}, not finished: ${unfinished.length}. ${next}`
    )
    process.exitCode = 1
  }
}

/** Writes each result at once, so that a job that is killed loses only the files that were running. */
export default class RecordResults {
  #vitest
  #running = new Set()
  #lastEnded
  #errorsCount = 0
  #blamed = new Set()

  onInit(vitest) {
    this.#vitest = vitest
  }

  /** A file that runs again loses its earlier pass, because this run may fail and then stop before the file ends. */
  onTestRunStart(specifications) {
    for (const { moduleId } of specifications) append({ seed, file: relative('.', moduleId), result: 'unfinished' })
  }

  onTestModuleQueued({ moduleId }) {
    this.#running.add(moduleId)
  }

  onTestModuleEnd(module) {
    const file = (this.#lastEnded = module.moduleId)
    this.#recordUnhandledErrors()
    this.#running.delete(file)
    const hasPassed = ['passed', 'skipped'].includes(module.state()) && !this.#blamed.has(file)
    writeResult(file, hasPassed ? 'passed' : 'failed')
  }

  onTestRunEnd() {
    this.#recordUnhandledErrors()
  }

  /** Vitest fails the run for an unhandled error, but lets its file pass. The next run would then skip that file, and succeed. */
  #recordUnhandledErrors() {
    const errors = this.#vitest.state.getUnhandledErrors().slice(this.#errorsCount)
    this.#errorsCount += errors.length
    const suspects = this.#running.size > 0 ? [...this.#running] : (this.#lastEnded ?? [])
    for (const file of errors.flatMap(error => error?.VITEST_TEST_PATH ?? suspects)) {
      this.#blamed.add(file)
      writeResult(file, 'failed')
    }
  }
}

/** Returns the latest result of each file, so a failure cancels an earlier pass. */
function readResults(files) {
  const entries = readEntries().filter(entry => entry.seed === seed)
  const results = new Map(entries.map(({ file, result }) => [file, result]))
  return files.map(file => ({ file, result: results.get(relative('.', file)) ?? 'unfinished' }))
}

function writeResult(file, result) {
  if (!hasChanged()) append({ seed, file: relative('.', file), result })
}

/** Whether the clone was edited after the run began. A result is then valid for neither content. */
function hasChanged() {
  return !basename(record).startsWith(hashContent())
}

function hashContent() {
  const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard']
  const hash = createHash('sha256')
  for (const file of execFileSync('git', list, { encoding: 'utf8', maxBuffer: Infinity }).split('\0').sort()) {
    const stats = statSync(file, { throwIfNoEntry: false })
    if (stats?.isFile()) hash.update(`${file}\0${stats.mode & 0o100} ${stats.size}\0`).update(readFileSync(file))
  }
  return hash.digest('hex').slice(0, 32)
}

/** Ignores a line that a full disk or a power cut has torn. */
function readEntries() {
  const lines = existsSync(record) ? readFileSync(record, 'utf8').match(/^\{.*\}$/gm) : undefined
  return (lines ?? []).map(line => JSON.parse(line))
}

function append(entry) {
  mkdirSync(dirname(record), { recursive: true })
  appendFileSync(record, `\n${JSON.stringify(entry)}`)
}

if (import.meta.main) {
  const [action, ...words] = process.argv.slice(2)
  if (!Object.hasOwn(actions, action)) {
    console.error(`unknown action: ${action}; choose from ${Object.keys(actions).join(', ')}`)
    process.exit(2)
  }
  actions[action](...words)
}
