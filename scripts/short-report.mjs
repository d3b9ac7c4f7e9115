// The reporter of `npm test`. It prints one line for each package or topic when its last file has ended, and every failure in full.

import { DefaultReporter } from 'vitest/node'

export default class ShortReport extends DefaultReporter {
  /** For each folder, the number of its files, and the files that have ended. */
  #folders = new Map()

  onTestRunStart(specifications) {
    super.onTestRunStart(specifications)
    for (const [folder, files] of Map.groupBy(specifications, each => this.#folderOf(each)))
      this.#folders.set(folder, { filesCount: files.length, ended: [] })
  }

  printTestModule(module) {
    if (!module.ok()) super.printTestModule(module)
    const folder = this.#folderOf(module)
    const { filesCount, ended } = this.#folders.get(folder)
    ended.push(module)
    if (ended.length < filesCount) return
    const counts = ['failed', 'passed', 'skipped'].flatMap(state => {
      const { length } = ended.flatMap(each => [...each.children.allTests(state)])
      return length === 0 ? [] : `${String(length).padStart(4)} ${state}`
    })
    this.log(` ${ended.every(each => each.ok()) ? '✓' : '×'} ${folder.padEnd(28)}${counts.join(',')}`)
  }

  onTestRunEnd(modules, ...rest) {
    const tests = modules.flatMap(each => [...each.children.allTests('skipped')])
    const lacking = new Set(tests.flatMap(test => test.meta().skippedFor ?? []))
    if (lacking.size > 0) this.log(`\n The skipped tests need: ${[...lacking].join(', ')}.`)
    return super.onTestRunEnd(modules, ...rest)
  }

  printTestCase(moduleState, test) {
    if (!test.ok()) super.printTestCase(moduleState, test)
  }

  /** Returns `packages/<name>` or `test/<topic>`. */
  #folderOf({ moduleId }) {
    return this.relative(moduleId).split('/', 2).join('/')
  }
}
