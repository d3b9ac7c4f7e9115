import { resolve } from 'node:path'
import type { Io } from '../io.js'

/** Returns the peer's data directory, from `--data` or INSTAR_DATA. The default is `.instar` in the current folder. */
export function dataDirectoryOf(options: { readonly data?: string }, io: Io): string {
  return resolve(io.cwd, options.data ?? io.env['INSTAR_DATA'] ?? '.instar')
}
