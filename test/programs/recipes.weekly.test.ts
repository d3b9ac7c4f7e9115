import { needs } from '../fixtures/needs.js'
import { gitea, nodeRed, valkey } from '../fixtures/software/software.js'
import { testRecipes } from './recipes.js'

testRecipes([gitea, nodeRed, valkey], needs('caddy', 'ssh', 'network namespaces', 'the files of .ci/fetch-software'))
