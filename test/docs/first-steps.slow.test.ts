// These tests follow a new user's first steps in an empty folder, using a real shell and the machine's Node and npm. npm installs
// third-party packages from its cache or registry. The `@instar/…` scope points to a local server, which must receive no requests.
import { expect, test } from 'vitest'
import { openTerminal } from './first-steps.js'

test('plain `npm pack` is refused, because its file would fetch Instar packages from the registry', async () => {
  const { terminal } = await openTerminal()
  await expect(terminal.run('npm pack "$CLONE/packages/client"')).rejects.toThrow('Run "npm run pack"')
})
