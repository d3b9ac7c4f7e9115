import { existsSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'

/** Returns a `PATH` for finding standard Linux tools: the usual system folders, followed by the peer's own `PATH`. */
export function systemPath(): string {
  return `/usr/bin:/bin:/usr/sbin:/sbin:${process.env['PATH'] ?? ''}`
}

/** Returns the path of a tool, or undefined if it is not installed. */
export function findExecutable(name: string, path = process.env['PATH'] ?? '/usr/bin'): string | undefined {
  const folders = path.split(delimiter).filter(each => isAbsolute(each))
  return folders.map(folder => join(folder, name)).find(each => existsSync(each))
}
