"""Generated fleets: devices with bad clocks and bad connections send records to windows and joins, in real time."""
