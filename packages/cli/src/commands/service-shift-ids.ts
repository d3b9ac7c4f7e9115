import { realpathSync } from 'node:fs'
import { resolve } from 'node:path'
import { InstarError, invariant, messageOf } from '@instar/formats'
import { Argument } from 'commander'
import { quote } from 'shlex'
import type { CliCommand } from '../command.js'
import { createSudoRequiredError } from '../control/connect.js'
import { isFolder } from '../files.js'
import { findSystemUser } from '../install/machine.js'
import type { Io } from '../io.js'
import { addDryRunOption, type DryRunOptions, resolveNewDataDirectory } from '../options/global.js'

export function addShiftIdsCommand(service: CliCommand): void {
  const command = service
    .command('shift-ids')
    .addArgument(
      new Argument('<way>', '"in" prepares the files for a peer\'s containers, "out" for Docker\'s').choices([
        'in',
        'out'
      ])
    )
    .argument('<user>', 'the user who runs the peer; with --install, that is instar')
    .argument('<folders...>', 'the folders of the volumes')
    .summary("change the owners of Docker's volumes for a peer, or back")
    .description(
      "The users in a peer's containers have other ids on the machine than those in Docker's. This command changes the owner of each file, so that the containers see the same owners as before. It gives subordinate ids to the user if necessary. Stop the containers first, and name all folders at once. The command needs root, and can be repeated."
    )
    .withoutGlobals('--timeout', '--data')
    .examples('instar service shift-ids in instar /srv/db /srv/html')
    .run(shiftIds)
  addDryRunOption(command)
}

async function shiftIds(
  io: Io,
  way: 'in' | 'out',
  given: string,
  names: string[],
  { dryRun }: DryRunOptions
): Promise<void> {
  const { allocateSubordinateIds, createSystemUser, findUserIdMaps, defaultPeerUser, systemFolderPattern } =
    await import('../install/users.js')
  const { shiftOwnerIds } = await import('@instar/program/internal')
  const folders = names.map(name => {
    const path = resolve(io.cwd, name)
    if (isFolder(path) && !systemFolderPattern.test(realpathSync(path))) return realpathSync(path)
    throw new InstarError('BadInput', `${name} is not the folder of a volume: name only such folders.`)
  })
  const found = await findSystemUser(given)
  const user = found ?? given
  if (way === 'out' ? !(await findUserIdMaps(user)) : user === 'root' || (!found && user !== defaultPeerUser))
    throw new InstarError('BadInput', `${user} has no containers with shifted ids: name the user who runs the peer.`)
  if (dryRun) {
    io.result({ dryRun, folders }, () => `Would change the owners in ${folders.join(', ')}.`)
    return
  }
  if (process.geteuid?.() !== 0) throw createSudoRequiredError()
  if (!found) await createSystemUser(user, resolveNewDataDirectory({ install: true }, io))
  const ids = (await findUserIdMaps(user)) ?? (await allocateSubordinateIds(user).then(() => findUserIdMaps(user)))
  invariant(ids !== undefined, 'the user has got subordinate ids')
  io.line(`Changing the owners in ${folders.join(', ')}.`)
  await shiftOwnerIds(folders, way, ids).catch((cause: unknown) => {
    throw new InstarError('BadInput', `The owners cannot be changed: ${messageOf(cause)}.`, { cause })
  })
  const undo = `sudo instar service shift-ids ${way === 'in' ? 'out' : 'in'} ${user} ${folders.map(quote).join(' ')}`
  io.result({ folders, undo }, () => `Done. To undo it: ${undo}`)
}
