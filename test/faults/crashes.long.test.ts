// Kills a single peer at each step of its life in turn, and its new host in each phase of an upgrade.

import { describeCrashes, describeWalk, walks } from './crash-matrix.js'

for (const side of ['before', 'after'] as const)
  describeWalk(side, ['joined', 'fetchBundle', 'switchHost', 'announce'], walks[side])

describeCrashes(['preparing', 'draining', 'transforming', 'activating', 'trial'])
