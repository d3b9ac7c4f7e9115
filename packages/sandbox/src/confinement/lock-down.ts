import { subscribe } from 'node:diagnostics_channel'
import Module, { syncBuiltinESMExports } from 'node:module'
// oxlint-disable-next-line no-restricted-imports -- this file replaces functions of the module, and creates no temporary folder
import os, { constants } from 'node:os'
import traceEvents from 'node:trace_events'
import v8 from 'node:v8'
import vm from 'node:vm'
import { disableFileSyncs } from '@instar/disk'
import { describeMissingPermission, type MissingPermission } from './forbidden-actions.js'
import { disableNetworkAccess, replacePropertyPermanently } from './refuse-network.js'

const attemptsMax = 20
const permissionChannels = ['fs', 'child', 'worker', 'addon', 'inspector', 'wasi', 'net', 'ffi']
let refusalCount = 0

/** Returns how often {@link lockDown} has refused an action in this process so far. */
export function countRefusals(): number {
  return refusalCount
}

/**
 * Disables dangerous features until the process exits. Node's permission model does not cover these features: signals to other
 * processes, native code, and some functions that can write any file. Call this function after loading all of Instar's modules,
 * including LevelDB, and before loading the author's code.
 *
 * @returns a live list of up to 20 forbidden actions that the code has attempted. Pass it to {@link describeForbiddenActions}.
 */
export function lockDown(): readonly string[] {
  const attempts: string[] = []
  const onAttempt = (attempt: string): void => {
    refusalCount++
    if (attempts.length < attemptsMax && !attempts.includes(attempt)) attempts.push(attempt)
  }
  const refuse = (owner: object, name: string, attempt: string): void => {
    if (!(name in owner)) return
    // Do not use an arrow function, because the author's code may call the replaced function with `new`.
    replacePropertyPermanently(owner, name, function refused() {
      onAttempt(attempt)
      throw Object.assign(new Error(`${name} is refused here`), { code: 'ERR_ACCESS_DENIED' })
    })
  }
  const refuseAllOf = (module: object, attempt: string): void => {
    for (const [name, value] of Object.entries(module)) if (typeof value === 'function') refuse(module, name, attempt)
  }
  // Node's permission model forbids fsync, and the files of this process are temporary.
  disableFileSyncs()
  // That model denies the network too, but it does not report the port of an attempt.
  disableNetworkAccess(onAttempt)
  refuseSignals(() => onAttempt('signal a process'))
  for (const name of ['_debugProcess', '_debugEnd']) refuse(process, name, 'signal a process')
  refuse(process, 'dlopen', 'load native code')
  refuse(os, 'setPriority', 'change the priority of a process')
  refuse(v8, 'setFlagsFromString', 'set options of V8')
  refuse(traceEvents, 'createTracing', 'write a trace')
  refuseAllOf(process.getBuiltinModule('node:sqlite'), 'open a database')
  refuseAllOf(vm, 'run code by node:vm')
  refuse(Module, 'enableCompileCache', 'keep compiled code')
  syncBuiltinESMExports()
  for (const name of permissionChannels)
    subscribe(`node:permission-model:${name}`, message =>
      onAttempt(describeMissingPermission(message as MissingPermission))
    )
  return attempts
}

/**
 * Stops the process from sending signals to other processes. Replaces `_kill`, the internal function behind `process.kill`. `_kill` reports
 * a failure by returning a system error code.
 */
function refuseSignals(onAttempt: () => void): void {
  const { pid: own, _kill: kill } = process as unknown as {
    readonly pid: number
    readonly _kill: (pid: number, signal: number) => number
  }
  replacePropertyPermanently(process, '_kill', (pid: number, signal: number) => {
    if (pid === own) return kill.call(process, pid, signal)
    onAttempt()
    return -constants.errno.EPERM
  })
}
