import { fstatSync, openSync, readdirSync, readFileSync } from 'node:fs'
import { devNull } from 'node:os'

/**
 * Returns extra `stdio` entries that stop a child process from inheriting this process's open files. Node does not check permissions for
 * files that are already open. Without these entries, the child could read the passphrase in `instar … --passphrase-file <(pass show x)`,
 * for example.
 *
 * @param from the index in `stdio` of the first returned entry
 */
export function maskInheritedFileDescriptors(from: number): ReadonlyArray<'ignore' | number> {
  // On systems other than Linux, a child process inherits no open files.
  const open = process.platform === 'linux' ? readdirSync('/proc/self/fd').map(Number) : []
  // Cache which descriptors a child process would inherit, but check regular files again on every call. LevelDB keeps opening new files
  // and, unlike Node, does not set close-on-exec on them.
  inheritedAtStart ??= open.filter(isInherited)
  const inherited = new Set([...inheritedAtStart, ...open.filter(each => isFile(each) && isInherited(each))])
  if (inherited.size > 0) devNullDescriptor ??= openSync(devNull, 'r')
  return Array.from({ length: Math.max(-1, ...inherited) - from + 1 }, (_, i) =>
    inherited.has(from + i) ? (devNullDescriptor ?? 'ignore') : 'ignore'
  )
}

let inheritedAtStart: readonly number[] | undefined
/** A file descriptor for `/dev/null`. The child process gets it in place of each descriptor that it must not inherit. */
let devNullDescriptor: number | undefined

function isFile(descriptor: number): boolean {
  try {
    return fstatSync(descriptor).isFile()
  } catch {
    // Ignore a file descriptor that was closed after `/proc/self/fd` was listed.
    return false
  }
}

const closeOnExec = 0o2000000

function isInherited(descriptor: number): boolean {
  try {
    const flags = /^flags:\s+([0-7]+)/m.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'latin1'))?.[1]
    return (parseInt(flags ?? '0', 8) & closeOnExec) === 0
  } catch {
    // Ignore a file descriptor that was closed after `/proc/self/fd` was listed.
    return false
  }
}
