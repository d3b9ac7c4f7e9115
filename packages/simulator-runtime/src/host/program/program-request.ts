import type { Occupation } from '../directory/data-folder.js'

/**
 * What a host asks its peer to do with the program. A request contains only versions and names of states. The peer reads all command lines
 * from the signed descriptors.
 *
 * - `occupy`: brings the files of `space` into the data folder. If they are not there yet, it first ends the running program.
 * - `start`: runs the program of `version` on the occupant `space`, unless it runs there already. Waits until the program is ready.
 * - `stop`: ends the running program, if there is one.
 * - `migrate`, `reverse`: keeps the occupant `from` as a snapshot, and runs that command of `version`, if any. The result is `to`.
 * - `suspend`, `resume`: pauses the program so that it cannot change its files, and lets it continue.
 */
export type ProgramRequest =
  | { readonly action: 'start'; readonly version: number; readonly space: string }
  | { readonly action: 'migrate' | 'reverse'; readonly version: number; readonly from: string; readonly to: string }
  | ({ readonly action: 'occupy' } & Occupation)
  | { readonly action: 'stop' | 'suspend' | 'resume' }

/** Sends a request to the peer. `start` resolves with the program's port. */
export type ProgramControl = (request: ProgramRequest) => Promise<number | undefined>
