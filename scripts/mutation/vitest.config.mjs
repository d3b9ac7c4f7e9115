// Stryker runs vitest once for each mutant. A new worker for each run would spend most of its time on loading vitest and the built
// packages. So all runs share one worker, in which vitest evaluates only the sources and the tests again.

import { EventEmitter } from 'node:events'
import { defineConfig } from 'vitest/config'
import { ForksPoolWorker } from 'vitest/node'

// The worker is a process, because the sandbox loads `node:trace_events`, which a thread lacks.
let worker

/** Stands for a new worker in one run. It passes only the first `start` to the shared worker, and no `stop`. */
class SharedWorker extends EventEmitter {
  name = 'shared-worker'
  #isFirst = worker === undefined
  #config
  #listeners = ['message', 'error', 'exit'].map(event => [event, value => this.emit(event, value)])

  constructor(options) {
    super()
    worker ??= new ForksPoolWorker(options)
  }

  async start() {
    if (this.#isFirst) await worker.start()
    for (const [event, listener] of this.#listeners) worker.on(event, listener)
  }

  async stop() {}

  send(message) {
    // The configuration selects the tests of this mutant.
    if (message.type === 'start') this.#config = message.context.config
    if (message.type === 'start' && !this.#isFirst) return this.#respond('started')
    if (message.type === 'run')
      return worker.send({ ...message, context: { ...message.context, config: this.#config } })
    if (message.type !== 'stop') return worker.send(message)
    for (const [event, listener] of this.#listeners) worker.off(event, listener)
    this.#respond('stopped')
  }

  deserialize(message) {
    return worker.deserialize(message)
  }

  #respond(type) {
    queueMicrotask(() => this.emit('message', { type, __vitest_worker_response__: true }))
  }
}

const poolRunner = { name: 'shared-worker', createPoolWorker: options => new SharedWorker(options) }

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
