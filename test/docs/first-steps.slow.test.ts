import { expect, test } from 'vitest'
import { openTerminal } from './first-steps.js'

test('plain `npm pack` is refused, because its file would fetch Instar packages from the registry', async () => {
  const { terminal } = await openTerminal()
  await expect(terminal.run('npm pack "$CLONE/packages/client"')).rejects.toThrow('Run "npm run pack"')
})
