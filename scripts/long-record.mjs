// The record with which .ci/long resumes. It holds the result of each test file, by the seed and by the inputs of that file
// (test-inputs.mjs). The inputs that all tests share select the record, and each result names the others. Only .ci/long uses a record.
//
//   node scripts/long-record.mjs path MODE       prints the path of the record for this content, which then goes into INSTAR_RECORD
//   node scripts/long-record.mjs seed [WORD …]   prints the seed of a run with these arguments: INSTAR_SEED, the recorded one, or a new one
//   node scripts/long-record.mjs pending FILE …  prints those files that have not passed with INSTAR_SEED
//   node scripts/long-record.mjs verdict FILE …  prints the result of all runs together, and fails unless each file has passed
//   node scripts/long-record.mjs export FILE     writes the record to a file, for another clone
//   node scripts/long-record.mjs import FILE     adds the results in such a file to the record
//
// The default export is the reporter for vitest that writes the results.

import { randomInt } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, dirname, relative, resolve } from 'node:path'
import { createTestHasher, hashSharedInputs } from './test-inputs.mjs'

const { INSTAR_RECORD: record, INSTAR_SEED: seed, INSTAR_REQUIRE_TOOLS: requiresTools } = process.env

const actions = {
  path(mode) {
    // A run that skips the tests of missing tools proves less, so it has a record of its own.
    console.log(
      resolve('.cache/long', `${hashSharedInputs()}-${mode}${requiresTools === '1' ? '' : '-with-skips'}.jsonl`)
    )
  },

  seed(...selection) {
    const recorded = findRecordedSeed(readEntries())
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
      ? 'The code has changed during this run, so the next run begins again.'
      : 'Repeat the command to continue.'
    console.log(
      `${failed.length > 0 ? 'FAILED' : 'UNFINISHED'}: ${counts}; failed: ${failed.length}, not finished: ${unfinished.length}. ${next}`
    )
    process.exitCode = 1
  },

  export(path) {
    const entries = readEntries()
    const recorded = findRecordedSeed(entries)
    if (recorded === undefined) refuse('There is no record for this code yet: run .ci/long first.')
    // A file that has not finished here must not cancel a pass in the other clone.
    const results = selectLatest(entries, recorded).filter(each => each.result !== 'unfinished')
    const lines = [{ record: basename(record), seed: recorded }, ...results].map(each => `${JSON.stringify(each)}\n`)
    writeFileSync(path, lines.join(''))
    console.log(`Wrote ${results.length} results with seed ${recorded} to ${path}.`)
  },

  import(path) {
    const [head, ...results] = readEntries(path)
    if (head?.record === undefined) refuse(`${path} is no exported record: write one with .ci/long --export.`)
    if (head.record !== basename(record))
      refuse(
        `${path} belongs to other code or other options: check out its commit, and give both commands the same --full.`
      )
    for (const entry of [{ seed: head.seed }, ...results]) append(entry)
    console.log(`Added ${results.length} results. The job continues with seed ${head.seed}.`)
  }
}

/** Writes each result at once, so that a job that is killed loses only the files that were running. */
export default class RecordResults {
  #vitest
  #running = new Set()
  #lastEnded
  #errorsCount = 0
  #blamed = new Set()
  /** The hash of each file's own inputs when the run began. */
  #inputs = new Map()

  onInit(vitest) {
    this.#vitest = vitest
  }

  /** A file that runs again loses its earlier pass, because this run may fail and then stop before the file ends. */
  onTestRunStart(specifications) {
    const hashTest = createTestHasher()
    for (const { moduleId } of specifications) {
      this.#inputs.set(moduleId, hashTest(moduleId))
      append({ seed, file: relative('.', moduleId), inputs: this.#inputs.get(moduleId), result: 'unfinished' })
    }
  }

  onTestModuleQueued({ moduleId }) {
    this.#running.add(moduleId)
  }

  onTestModuleEnd(module) {
    const file = (this.#lastEnded = module.moduleId)
    this.#recordUnhandledErrors()
    this.#running.delete(file)
    const hasPassed = ['passed', 'skipped'].includes(module.state()) && !this.#blamed.has(file)
    this.#writeResult(file, hasPassed ? 'passed' : 'failed')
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
      this.#writeResult(file, 'failed')
    }
  }

  /** If an input was edited after the run began, the result is valid for neither content. */
  #writeResult(file, result) {
    const inputs = this.#inputs.get(file)
    if (inputs === undefined || hasChanged() || createTestHasher()(file) !== inputs) return
    append({ seed, file: relative('.', file), inputs, result })
  }
}

function readResults(files) {
  const [results, hashTest] = [selectLatest(readEntries(), seed), createTestHasher()]
  return files.map(file => {
    const [name, inputs] = [relative('.', file), hashTest(file)]
    return { file, result: results.find(each => each.file === name && each.inputs === inputs)?.result ?? 'unfinished' }
  })
}

/** Returns the latest result of each file and inputs, so a failure cancels an earlier pass. */
function selectLatest(entries, wanted) {
  const results = entries.filter(entry => entry.file !== undefined && entry.seed === wanted)
  return [...new Map(results.map(entry => [`${entry.file} ${entry.inputs}`, entry])).values()]
}

function findRecordedSeed(entries) {
  return entries.findLast(entry => entry.file === undefined)?.seed
}

/** Whether the inputs that all tests share were edited after the run began. */
function hasChanged() {
  return !basename(record).startsWith(hashSharedInputs())
}

/** Ignores a line that a full disk or a power cut has torn. */
function readEntries(path = record) {
  const lines = existsSync(path) ? readFileSync(path, 'utf8').match(/^\{.*\}$/gm) : undefined
  return (lines ?? []).map(line => JSON.parse(line))
}

function refuse(message) {
  console.error(message)
  process.exit(2)
}

function append(entry) {
  mkdirSync(dirname(record), { recursive: true })
  appendFileSync(record, `\n${JSON.stringify(entry)}`)
}

if (import.meta.main) {
  const [action, ...words] = process.argv.slice(2)
  if (!Object.hasOwn(actions, action))
    refuse(`unknown action: ${action}; choose from ${Object.keys(actions).join(', ')}`)
  actions[action](...words)
}
