import { readFileSync } from 'node:fs'
import { toLocalTime } from '@instar/formats/for-schedules'
import { EvalFlags, JSException, QuickJS, type JSValueHandle, type QuickJSOptions, type Snapshot } from 'quickjs-wasi'
import { sandboxWrapperSource, scheduleModuleName } from './guest.js'

// Runs scheduling functions in QuickJS, a JavaScript engine in WebAssembly (R15). It loads `@instar/scheduler` once and takes a snapshot of
// the engine's memory. Each run begins with a copy of that snapshot, so a function keeps nothing from one run to the next.

/** A request to run an author's scheduling function once in the sandbox. */
export interface ScheduleRun {
  readonly code: string
  /** The wall-clock time that the scheduling function sees. It does not advance during the run. */
  readonly nowMs: number
  /** `ScheduleInputs` as JSON. If omitted, the module is loaded without calling its function, and the result is empty. */
  readonly inputs?: string
  /** The factor by which the run's limits of memory, steps and time are multiplied. */
  readonly scale: number
}

/** The unvalidated return value of the scheduling function as JSON, or the reason why the run failed. */
export type ScheduleRunResult = { readonly answer: string } | { readonly failure: string }

/** TypeScript declares this global only together with the DOM. */
declare const WebAssembly: { compile(bytes: Uint8Array): Promise<object> }

const memoryMiB = 32
/** The stack limit of QuickJS. It is low, so that infinite recursion hits this limit before it overflows the thread's own stack. */
const stackBytes = 256 * 1024
/**
 * The maximum number of steps (function calls and jumps) in one run of a scheduling function. Unlike a timeout, this limit stops a loop at
 * the same point on every machine.
 */
const stepsMax = 5_000_000
/** QuickJS calls the interrupt handler once in this many steps. */
const stepsPerInterrupt = 10_000
/** The maximum length of a result or error text. Longer texts are truncated, so that the main thread never copies megabytes. */
const charactersMax = 100_000

const libraryEntries = ['@instar/scheduler', '@instar/formats/for-schedules']

/** Prepares the engine, and returns the function that runs a module in it. */
export async function startQuickJs(): Promise<(run: ScheduleRun) => Promise<ScheduleRunResult>> {
  const wasm = await WebAssembly.compile(readFileSync(new URL(import.meta.resolve('quickjs-wasi/quickjs.wasm'))))
  const snapshot = await loadLibrary(wasm)

  return async ({ code, nowMs, inputs, scale }) => {
    let steps = 0
    const vm = await QuickJS.restore(snapshot, {
      ...createVmOptions(wasm, nowMs),
      memoryLimit: scale * memoryMiB * 1024 * 1024,
      interruptHandler: () => (steps += stepsPerInterrupt) > scale * stepsMax,
      // Refuse to load modules, so that the author's code cannot read files. The scheduler library is already in the snapshot.
      moduleLoader: { load: rejectImport }
    })
    try {
      vm.registerHostCallback('hostTimeIn', zone => vm.newString(localTimeJson(zone.toString(), nowMs)))
      const schedule = (await importModule(vm, code, scheduleModuleName)).getProp('default')
      if (vm.typeof(schedule) !== 'function')
        return { failure: 'its default export is not a function: write export default defineSchedule(…)' }
      if (inputs === undefined) return { answer: '' }
      const answer = vm.callFunction(vm.global.getProp('decide'), vm.undefined, schedule, vm.newString(inputs))
      return { answer: answer.toString().slice(0, charactersMax) }
    } catch (thrown) {
      return {
        failure:
          steps > scale * stepsMax ? `it did not end within ${scale * stepsMax} steps` : describeFailure(thrown, scale)
      }
    } finally {
      // Disposing of the VM also frees all handles to its values.
      vm.dispose()
    }
  }
}

async function loadLibrary(wasm: object): Promise<Snapshot> {
  const vm = await QuickJS.create({ ...createVmOptions(wasm, 0), moduleLoader: createLibraryLoader() })
  // Register a placeholder for the native function `hostTimeIn`. A snapshot stores only the name of such a function, so each run supplies
  // the real implementation.
  vm.global.setProp(
    'hostTimeIn',
    vm.newFunction('hostTimeIn', () => vm.undefined)
  )
  await importModule(vm, sandboxWrapperSource, 'guest').catch((cause: unknown) => {
    // Rethrow as a plain `Error`, because a QuickJS error loses its message when sent to the main thread.
    throw new Error(`the sandbox cannot load its library: ${describeFailure(cause)}`)
  })
  const snapshot = vm.snapshot()
  vm.dispose()
  return snapshot
}

/** Loads the scheduler library from disk. Module names omit file paths, which would leak to sandboxed code through stack traces. */
function createLibraryLoader(): NonNullable<QuickJSOptions['moduleLoader']> {
  const urls = new Map(libraryEntries.map(name => [name, import.meta.resolve(name)]))
  return {
    normalize(base, specifier) {
      if (!specifier.startsWith('.')) return specifier
      const { href } = new URL(specifier, urls.get(base))
      const [name = `library-${urls.size}`] = [...urls].find(([, url]) => url === href) ?? []
      urls.set(name, href)
      return name
    },
    load: name => readFileSync(new URL(urls.get(name) ?? rejectImport(name)), 'utf8')
  }
}

/** Returns QuickJS options that hide the machine's real clock and time zone from sandboxed code. */
function createVmOptions(wasm: object, nowMs: number): QuickJSOptions {
  return {
    wasm,
    memoryLimit: memoryMiB * 1024 * 1024,
    maxStackSize: stackBytes,
    timezoneOffset: 0,
    wasi: (memory: { readonly buffer: ArrayBuffer }) => ({
      clock_time_get(_clock: number, _precision: bigint, result: number) {
        new DataView(memory.buffer).setBigUint64(result, BigInt(Math.floor(nowMs)) * 1_000_000n, true)
        return 0
      }
    })
  }
}

/** Evaluates a module, and returns its exports. */
async function importModule(vm: QuickJS, code: string, name: string): Promise<JSValueHandle> {
  const loading = vm.evalCode(code, name, EvalFlags.TYPE_MODULE)
  vm.executePendingJobs()
  const result = await vm.resolvePromise(loading)
  if ('error' in result) throw new JSException(result.error)
  return result.value
}

function rejectImport(name: string): never {
  // Clear the stack trace, which would reveal local file paths to sandboxed code.
  throw Object.assign(new Error(`a scheduling function cannot import ${name}`), { stack: '' })
}

function localTimeJson(zone: string, nowMs: number): string {
  try {
    return JSON.stringify(toLocalTime(zone, nowMs))
  } catch {
    // Return an empty string for an unknown time zone. The code inside the sandbox then throws the error, so that the stack trace points to
    // the right line of the author's code.
    return ''
  }
}

function describeFailure(thrown: unknown, scale = 1): string {
  if (thrown instanceof JSException && (thrown.handle.isNull || thrown.handle.isUndefined))
    return `it threw ${thrown.handle.toString()}`
  const { name, message, stack = '' } = thrown instanceof Error ? thrown : new Error(String(thrown))
  if (message === 'out of memory') return `it needs more than ${scale * memoryMiB} MiB of memory`
  const line = new RegExp(`[( ]${scheduleModuleName}:(\\d{1,7}):`).exec(stack)?.[1]
  return `${name}: ${message}`.slice(0, 200) + (line === undefined ? '' : ` (line ${line})`)
}
