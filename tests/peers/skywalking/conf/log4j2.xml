<Configuration/>
