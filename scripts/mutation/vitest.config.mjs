// Stryker runs vitest once for each mutant. A new thread for each run would spend most of its time on loading vitest and the built
// packages. So all runs share one thread, in which vitest evaluates only the sources and the tests again.

import { EventEmitter } from 'node:events'
import { defineConfig } from 'vitest/config'
import { ThreadsPoolWorker } from 'vitest/node'

let thread

/** Stands for a new thread in one run. It passes only the first `start` to the shared thread, and no `stop`. */
class SharedThread extends EventEmitter {
  name = 'shared-thread'
  #isFirst = thread === undefined
  #config
  #listeners = ['message', 'error', 'exit'].map(event => [event, value => this.emit(event, value)])

  constructor(options) {
    super()
    thread ??= new ThreadsPoolWorker(options)
  }

  async start() {
    if (this.#isFirst) await thread.start()
    for (const [event, listener] of this.#listeners) thread.on(event, listener)
  }

  async stop() {}

  send(message) {
    // The configuration selects the tests of this mutant.
    if (message.type === 'start') this.#config = message.context.config
    if (message.type === 'start' && !this.#isFirst) return this.#respond('started')
    if (message.type === 'run')
      return thread.send({ ...message, context: { ...message.context, config: this.#config } })
    if (message.type !== 'stop') return thread.send(message)
    for (const [event, listener] of this.#listeners) thread.off(event, listener)
    this.#respond('stopped')
  }

  deserialize(message) {
    return message
  }

  #respond(type) {
    queueMicrotask(() => this.emit('message', { type, __vitest_worker_response__: true }))
  }
}

const poolRunner = { name: 'shared-thread', createPoolWorker: options => new SharedThread(options) }

export default defineConfig({
  // Stryker overrides the option `pool`, so a plug-in sets it afterwards.
  plugins: [
    {
      name: poolRunner.name,
      configureVitest: ({ project }) => void Object.assign(project.config, { pool: poolRunner.name, poolRunner })
    }
  ],
  test: {
    include: JSON.parse(process.env.MUTATION_TESTS ?? '[]'),
    setupFiles: ['scripts/mutation/activate-mutant.mjs', 'test/set-up-file.ts'],
    server: { deps: { external: [/packages\/[\w-]+\/dist\//] } },
    // Stryker reads the results itself. Vitest's own reporter would format each failure.
    reporters: [{}],
    cache: false
  }
})
