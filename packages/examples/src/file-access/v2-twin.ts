import { callsOf, defineUpgrade, type Shadowed } from '@instar/simulator-runtime'
import { fileAccess, filePermissions, type Mode } from './contracts.ts'
import oldClass, { FilePermissions } from './v1.ts'
import shadowed, { FileAccess, toAcl, toPermissionMode } from './v2.ts'

const v1 = callsOf(filePermissions)
const v2 = callsOf(fileAccess)

/**
 * Serves version 2 while the peer runs version 1. It keeps its own complete state, which the `$…` methods update after each version 1
 * command.
 */
class FutureFileAccess extends FileAccess {
  async $create({ args }: Shadowed<typeof filePermissions, 'create'>) {
    await this.create(...args)
    return [v2.create(...args)]
  }

  /**
   * Removes the file and its whole access control list. If version 1 later creates a file with the same name, the new file must not inherit
   * the old list (step B3 of reference example B in docs/internals/rules.md).
   */
  async $remove({ args }: Shadowed<typeof filePermissions, 'remove'>) {
    await this.remove(...args)
    return [v2.remove(...args)]
  }

  /**
   * Changes the access rights of the owner and of `everyone`. Other users keep their rights (step B1 of reference example B in
   * docs/internals/rules.md).
   */
  async $chmod({ args: [file, mode] }: Shadowed<typeof filePermissions, 'chmod'>) {
    const { owner, acl } = await this.getAcl(file)
    const changed = toAcl(owner, mode, acl)
    await this.setAcl(file, changed)
    return [v2.setAcl(file, changed)]
  }
}

/**
 * Serves version 1 after the upgrade. If permission bits cannot express an access right, version 1 denies the access (steps B2 and B5 of
 * reference example B in docs/internals/rules.md).
 */
class PastFilePermissions extends FilePermissions {
  async $create({ args }: Shadowed<typeof fileAccess, 'create'>) {
    await this.create(...args)
    return [v1.create(...args)]
  }

  async $remove({ args }: Shadowed<typeof fileAccess, 'remove'>) {
    await this.remove(...args)
    return [v1.remove(...args)]
  }

  async $setAcl({ args: [file], after }: Shadowed<typeof fileAccess, 'setAcl'>) {
    const { owner, acl } = await after.getAcl(file)
    const mode = toPermissionMode(owner, acl)
    await this.chmod(file, mode)
    return [v1.chmod(file, mode)]
  }
}

export default defineUpgrade({
  from: oldClass,
  to: shadowed.to,
  twin: {
    map: ({ key: file, value }, { newState }) => {
      const { owner, mode } = value as { owner: string; mode: Mode }
      return newState.put(file, { owner, acl: toAcl(owner, mode) })
    },
    future: FutureFileAccess,
    past: PastFilePermissions
  }
})
