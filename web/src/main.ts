// Starts the dashboard.

import './styles/tokens.css';
import './styles/base.css';
import './styles/controls.css';
import './styles/pictures.css';
import { mount } from 'svelte';
import App from './shell/App.svelte';

mount(App, { target: document.body });
