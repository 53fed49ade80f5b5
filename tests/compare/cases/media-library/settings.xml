<port>8096</port>
